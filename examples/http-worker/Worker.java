import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.net.URI;
import java.net.URLEncoder;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.Base64;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;

/**
 * A worker in Java that takes runs by HTTP. It needs Java 25 and Gson: mvn -q && java -cp 'jars/*' Worker.java
 *
 * <p>TASKD_HTTP is the string that "taskctl tokens add NAME --work hello --http" prints. It can also be only an address,
 * with the token in TASKD_TOKEN if the server demands one.
 */
public class Worker {
  static final URI GIVEN = URI.create(System.getenv().getOrDefault("TASKD_HTTP", "http://127.0.0.1:7401"));
  static final String SERVER = GIVEN.toString().replaceAll("(?<=//)[^/]*@|/?(#.*)?$", "") + "/api/v1";
  static final String TOKEN = GIVEN.getUserInfo() != null ? GIVEN.getUserInfo() : System.getenv("TASKD_TOKEN");
  static final HttpClient CLIENT = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).sslContext(tls()).build();
  static final Gson JSON = new GsonBuilder().serializeNulls().create();
  static volatile String worker;

  record Run(long leaseToken, JsonElement arguments) {}

  record Taken(List<Run> runs) {}

  record Greeting(String name) {}

  /** Trusts the usual authorities, and the one after "#ca=". */
  static SSLContext tls() {
    try {
      if (GIVEN.getFragment() == null) return SSLContext.getDefault();
      var store = KeyStore.getInstance(KeyStore.getDefaultType());
      store.load(null, null);
      var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
      trust.init((KeyStore) null);
      for (var usual : ((X509TrustManager) trust.getTrustManagers()[0]).getAcceptedIssuers()) {
        store.setCertificateEntry("usual-" + store.size(), usual);
      }
      var bytes = new ByteArrayInputStream(Base64.getDecoder().decode(GIVEN.getFragment().substring("ca=".length())));
      store.setCertificateEntry("taskd", CertificateFactory.getInstance("X.509").generateCertificate(bytes));
      trust.init(store);
      var context = SSLContext.getInstance("TLS");
      context.init(null, trust.getTrustManagers(), null);
      return context;
    } catch (GeneralSecurityException | IOException error) {
      throw new IllegalArgumentException("TASKD_HTTP is damaged: copy the whole string", error);
    }
  }

  /** The processor "shout". Its result can be anything that Gson can write. */
  static String shout(Greeting greeting) {
    return "HELLO " + greeting.name().toUpperCase(Locale.ROOT);
  }

  /** Returns the answer, or null if it has no body. */
  static JsonObject call(String method, String path, Map<String, ?> body) throws Exception {
    HttpRequest.Builder request =
        HttpRequest.newBuilder(URI.create(SERVER + path))
            .header("Content-Type", "application/json")
            .method(method, BodyPublishers.ofString(JSON.toJson(body)));
    if (TOKEN != null) request.header("Authorization", "Bearer " + TOKEN);
    var answer = CLIENT.send(request.build(), BodyHandlers.ofString());
    if (answer.statusCode() < 300) return JSON.fromJson(answer.body(), JsonObject.class);
    throw new IllegalStateException(method + " " + path + ": " + answer.body());
  }

  static void process(Run run) throws Exception {
    try {
      var result = shout(JSON.fromJson(run.arguments(), Greeting.class));
      call("POST", worker + "/reports", Map.of("leaseToken", run.leaseToken(), "result", result));
    } catch (RuntimeException error) { // The processor failed, or the server refused its result.
      call("POST", worker + "/reports", Map.of("leaseToken", run.leaseToken(), "error", error.toString()));
    }
  }

  static void work() throws Exception {
    var opened = call("POST", "/apps/hello/workers", Map.of("processors", List.of("shout"), "name", "java"));
    worker = "/workers/" + URLEncoder.encode(opened.get("id").getAsString(), StandardCharsets.UTF_8);
    System.out.println("waiting for runs of hello");
    while (true) {
      var taken = JSON.fromJson(call("POST", worker + "/take", Map.of()), Taken.class);
      for (var run : taken.runs()) process(run);
    }
  }

  /** Sends a request whose failure has no consequences. */
  static void tryCall(String method, String path) {
    try {
      if (worker != null) call(method, worker + path, Map.of());
    } catch (Exception error) {
      System.out.println(error);
    }
  }

  public static void main(String[] argv) throws Exception {
    // While a run takes long, heartbeats tell the server that the worker is alive.
    var heartbeats = Executors.newSingleThreadScheduledExecutor();
    heartbeats.scheduleAtFixedRate(() -> tryCall("POST", "/heartbeat"), 10, 10, TimeUnit.SECONDS);
    Runtime.getRuntime().addShutdownHook(new Thread(() -> tryCall("DELETE", "")));
    while (true) {
      try {
        work();
      } catch (IOException | IllegalStateException error) { // The server was restarted, or can't be reached.
        System.out.println("again in a second: " + error);
        Thread.sleep(1000);
      }
    }
  }
}
