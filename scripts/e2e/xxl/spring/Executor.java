import com.xxl.job.core.context.XxlJobHelper;
import com.xxl.job.core.executor.impl.XxlJobSpringExecutor;
import com.xxl.job.core.handler.annotation.XxlJob;
import java.io.File;
import java.io.IOException;
import java.net.URLEncoder;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.Environment;

/** A Spring Boot program that knows nothing of taskd. ../executors.ts describes its handlers. */
@SpringBootConfiguration(proxyBeanMethods = false)
public class Executor {
  public static void main(String[] arguments) throws InterruptedException {
    SpringApplication.run(Executor.class, arguments);
    // XXL-JOB has only daemon threads, and this program has no web server that would keep it running.
    Thread.currentThread().join();
  }

  @Bean
  static XxlJobSpringExecutor xxlJob(Environment settings) {
    var executor = new XxlJobSpringExecutor();
    executor.setAdminAddresses(settings.getRequiredProperty("xxl.admins"));
    executor.setAccessToken(settings.getRequiredProperty("xxl.token"));
    executor.setAppname(settings.getRequiredProperty("xxl.app"));
    executor.setIp("127.0.0.1");
    executor.setPort(settings.getRequiredProperty("xxl.port", Integer.class));
    executor.setLogPath(new File("logs").getAbsolutePath());
    return executor;
  }

  @XxlJob("echo")
  public void echo() throws IOException {
    record("started");
    XxlJobHelper.handleSuccess("got " + parameter());
  }

  @XxlJob("flaky")
  public void flaky() throws IOException {
    record("started");
    if (new File(parameter()).createNewFile()) throw new IllegalStateException("库存 is empty");
  }

  @XxlJob("hold")
  public void hold() throws IOException, InterruptedException {
    record("started");
    XxlJobHelper.log("step 1: 等待");
    try {
      while (!new File(parameter()).exists()) Thread.sleep(50);
    } catch (InterruptedException interruption) {
      record("interrupted");
      throw interruption;
    }
    XxlJobHelper.log("step 2: done");
  }

  @XxlJob("work")
  public void work() throws IOException, InterruptedException {
    record("started");
    Thread.sleep(Long.parseLong(parameter().split(" ")[1]));
    record("finished");
    XxlJobHelper.handleSuccess(parameter());
  }

  private static String parameter() {
    return XxlJobHelper.getJobParam() == null ? "" : XxlJobHelper.getJobParam();
  }

  private static synchronized void record(String event) throws IOException {
    var shard = XxlJobHelper.getShardIndex() + "/" + XxlJobHelper.getShardTotal();
    var text = URLEncoder.encode(parameter(), "UTF-8").replace("+", "%20");
    var line = event + " " + XxlJobHelper.getJobId() + " " + shard + " " + text + "\n";
    Files.writeString(Path.of("records"), line, StandardOpenOption.APPEND);
  }
}
