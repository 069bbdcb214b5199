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
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;

/**
 * A worker in Java that takes runs by HTTP. It needs only Java 17: java examples/http-worker/Worker.java
 *
 * <p>TASKD_HTTP is the string that "taskctl tokens add NAME --work hello --http" prints. It can also be only an address,
 * with the token in TASKD_TOKEN if the server demands one.
 */
public class Worker {
  static final URI GIVEN = URI.create(System.getenv().getOrDefault("TASKD_HTTP", "http://127.0.0.1:7401"));
  static final String SERVER = GIVEN.toString().replaceAll("(?<=//)[^/]*@|/?(#.*)?$", "") + "/api/v1";
  static final String TOKEN = GIVEN.getUserInfo() != null ? GIVEN.getUserInfo() : System.getenv("TASKD_TOKEN");
  static final HttpClient CLIENT = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).sslContext(tls()).build();
  static volatile String worker;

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

  /** The processor "shout". Its arguments and its result are JSON; a real program would use a JSON library. */
  static String shout(String json) {
    // Escape sequences, true, false and null stay as they are.
    return Pattern.compile("(\\\\.|(?<![^:,\\[])(?:true|false|null))|\\p{Ll}")
        .matcher(json)
        .replaceAll(part -> part.group(1) == null ? part.group().toUpperCase() : "$1");
  }

  static String call(String method, String path, String body) throws Exception {
    HttpRequest.Builder request =
        HttpRequest.newBuilder(URI.create(SERVER + path))
            .header("Content-Type", "application/json")
            .method(method, BodyPublishers.ofString(body));
    if (TOKEN != null) request.header("Authorization", "Bearer " + TOKEN);
    var answer = CLIENT.send(request.build(), BodyHandlers.ofString());
    if (answer.statusCode() < 300) return answer.body();
    throw new IllegalStateException(method + " " + path + ": " + answer.body());
  }

  /** Returns the part of a JSON text that matches the group of the pattern. */
  static String find(String pattern, String json) {
    Matcher matcher = Pattern.compile(pattern).matcher(json);
    return matcher.find() ? matcher.group(1) : null;
  }

  static String quoted(String text) {
    var escape = Pattern.compile("[\\x00-\\x1f\"\\\\]").matcher(text);
    return '"' + escape.replaceAll(part -> String.format("\\\\u%04x", (int) part.group().charAt(0))) + '"';
  }

  static void process(String run) throws Exception {
    String report = "{\"leaseToken\":" + find("\"leaseToken\":(\\d+)", run);
    try {
      String result = shout(find("\"arguments\":(.*),\"job\":", run));
      call("POST", worker + "/reports", report + ",\"result\":" + result + "}");
    } catch (RuntimeException error) { // The processor failed, or the server refused its result.
      call("POST", worker + "/reports", report + ",\"error\":" + quoted(error.toString()) + "}");
    }
  }

  static void work() throws Exception {
    String opened = call("POST", "/apps/hello/workers", "{\"processors\":[\"shout\"],\"name\":\"java\"}");
    worker = "/workers/" + URLEncoder.encode(find("\"id\":\"([^\"]+)\"", opened), StandardCharsets.UTF_8);
    System.out.println("waiting for runs of hello");
    while (true) {
      // The worker has one slot, so there is at most one run.
      String runs = call("POST", worker + "/take", "{}");
      if (runs.contains("\"leaseToken\"")) process(runs);
    }
  }

  /** Sends a request whose failure has no consequences. */
  static void tryCall(String method, String path) {
    try {
      if (worker != null) call(method, worker + path, "");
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
