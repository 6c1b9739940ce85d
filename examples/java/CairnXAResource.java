import static java.nio.charset.StandardCharsets.UTF_8;
import static javax.transaction.xa.XAException.*;

import com.google.gson.Gson;
import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParseException;
import com.google.gson.JsonPrimitive;
import java.io.IOException;
import java.net.URI;
import java.net.URLEncoder;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;

/**
 * Cairn as a resource of a JTA transaction manager. Like a database connection, it works in one transaction at a time: give each
 * thread an instance of its own, with a session name that no other running instance has.
 */
public final class CairnXAResource implements XAResource, AutoCloseable {
  private static final int ATTEMPTS = 7;
  private static final int MAX_TIMEOUT_SECONDS = 3600;
  private static final Gson JSON = new Gson();
  private static final HexFormat HEX = HexFormat.of();
  private static final Map<String, Integer> CODES = Map.of(
      "XA_RBROLLBACK", XA_RBROLLBACK, "XA_RBTIMEOUT", XA_RBTIMEOUT, "XA_HEURCOM", XA_HEURCOM, "XA_HEURRB", XA_HEURRB,
      "XAER_DUPID", XAER_DUPID, "XAER_INVAL", XAER_INVAL, "XAER_NOTA", XAER_NOTA, "XAER_PROTO", XAER_PROTO,
      "XAER_RMFAIL", XAER_RMFAIL);

  /** Between the first two attempts of a call. It doubles with each further one. */
  static long firstPauseMs = 100;

  /** It follows no redirect, which could turn a POST into a GET. */
  private final HttpClient http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
  private final ScheduledExecutorService keepAlive = Executors.newSingleThreadScheduledExecutor(task -> {
    var thread = new Thread(task, "cairn-keep-alive");
    thread.setDaemon(true);
    return thread;
  });
  private final String url;
  private final String session;
  private volatile String epoch;
  private volatile int timeoutSeconds;
  /** The branch that sends and receives belong to. Null outside a transaction. */
  private volatile String branch;
  /** The latest branch, if it must not commit. */
  private volatile String failedBranch;

  /** Attaches the session. That rolls back what an earlier process has left unprepared under this name. */
  public CairnXAResource(String url, String session) throws XAException {
    this.url = url.replaceAll("/+$", "");
    this.session = session;
    long periodMs = attach().get("timeoutSeconds").getAsLong() * 1000 / 3;
    keepAlive.scheduleWithFixedDelay(this::renew, periodMs, periodMs, TimeUnit.MILLISECONDS);
  }

  /** Creates a queue that keeps its failed messages. An existing queue keeps its settings. This is no part of a transaction. */
  public void declare(String queue) throws XAException {
    call("PATCH", "/queues/" + encode(queue), Map.of("declare", true), Map.of()).orThrow();
  }

  /** Sends a message when the transaction commits. */
  public void send(String queue, String body) throws XAException {
    work("/queues/" + encode(queue) + "/messages", Map.of("messages", List.of(Map.of("body", body))));
  }

  /** Returns the body of the next message, after a wait of up to 20 s. A commit removes the message, and a rollback returns it. */
  public Optional<String> receive(String queue, int waitSeconds) throws XAException {
    var deliveries = work("/queues/" + encode(queue) + "/deliveries", Map.of("waitSeconds", waitSeconds)).getAsJsonArray("deliveries");
    if (deliveries.isEmpty()) return Optional.empty();
    var delivery = deliveries.get(0).getAsJsonObject();
    // From the accept on, the branch holds the message, however long the work takes. Before it, the lease can end.
    work("/deliveries/accept", Map.of("deliveryIds", List.of(text(delivery, "deliveryId"))));
    return Optional.of(text(delivery, "body"));
  }

  @Override
  public void start(Xid xid, int flags) throws XAException {
    var body = Map.of("join", flags == TMJOIN, "resume", flags == TMRESUME, "timeoutSeconds", timeoutSeconds);
    var answer = verb(xid, "start", body, inSession());
    if (answer.code() == XAER_RMFAIL && (answer.is("session-fenced") || answer.is("not-found"))) {
      attach();
      answer = verb(xid, "start", body, inSession());
    }
    // A start that has arrived is refused the second time. A resume succeeds only if this session is in the branch.
    if (answer.isRepeat && (answer.code() == XAER_DUPID || answer.code() == XAER_PROTO)) {
      answer = verb(xid, "start", Map.of("resume", true), inSession());
    }
    answer.orThrow();
    branch = nameOf(xid);
    failedBranch = null;
  }

  @Override
  public void end(Xid xid, int flags) throws XAException {
    boolean isCurrent = nameOf(xid).equals(branch);
    boolean fail = flags == TMFAIL || (isCurrent && nameOf(xid).equals(failedBranch));
    if (isCurrent) branch = null;
    var answer = verb(xid, "end", Map.of("fail", fail, "suspend", flags == TMSUSPEND && !fail), inSession());
    // An end that has arrived is refused the second time. If the branch can't commit, the prepare says so.
    if (answer.isRepeat && answer.code() == XAER_PROTO && !fail) return;
    if (flags == TMFAIL && (answer.isRollback() || (answer.isRepeat && answer.code() == XAER_PROTO))) return;
    throwAfterRollback(xid, answer);
  }

  @Override
  public int prepare(Xid xid) throws XAException {
    rollBackIfFailed(xid);
    throwAfterRollback(xid, verb(xid, "prepare", Map.of(), Map.of()));
    return XA_OK;
  }

  @Override
  public void commit(Xid xid, boolean onePhase) throws XAException {
    if (onePhase) rollBackIfFailed(xid);
    var answer = verb(xid, "commit", Map.of("onePhase", onePhase), Map.of());
    // Cairn remembers a commit, so the first attempt has found a branch that could only be rolled back.
    if (onePhase && answer.isRepeat && answer.code() == XAER_NOTA) throw failure(XA_RBROLLBACK, answer.detail());
    // From a commit, XAER_RMERR tells the manager that the branch was rolled back. An error without a known code doesn't prove that.
    if (answer.code() == XAER_RMERR) throw failure(XAER_RMFAIL, answer.detail());
    answer.orThrow();
  }

  @Override
  public void rollback(Xid xid) throws XAException {
    var answer = verb(xid, "rollback", Map.of(), Map.of());
    if (!answer.isRollback() && answer.code() != XAER_NOTA) answer.orThrow();
  }

  @Override
  public void forget(Xid xid) throws XAException {
    var answer = verb(xid, "forget", Map.of(), Map.of());
    if (!answer.isRepeat || answer.code() != XAER_NOTA) answer.orThrow();
  }

  /** Lists the branches of all managers at the start of a scan. Each manager picks its own. */
  @Override
  public Xid[] recover(int flags) throws XAException {
    var xids = new ArrayList<Xid>();
    String query = (flags & TMSTARTRSCAN) == 0 ? null : "";
    while (query != null) {
      var page = call("GET", "/dtx?state=prepared" + query, null, Map.of()).orThrow();
      // A manager discards its decision for a branch that is missing from the list.
      if (page.has("unreadable")) throw failure(XAER_RMFAIL, "Cairn can't read some branches: " + page.get("unreadable"));
      for (JsonElement listed : page.getAsJsonArray("branches")) xids.add(new ListedXid(text(listed.getAsJsonObject(), "xid")));
      query = page.has("cursor") ? "&cursor=" + encode(text(page, "cursor")) : null;
    }
    return xids.toArray(Xid[]::new);
  }

  @Override
  public boolean setTransactionTimeout(int seconds) throws XAException {
    if (seconds < 0) throw failure(XAER_INVAL, "a timeout can't be negative: pass 0 for the default");
    timeoutSeconds = Math.min(seconds, MAX_TIMEOUT_SECONDS);
    return true;
  }

  @Override
  public int getTransactionTimeout() {
    return timeoutSeconds == 0 ? 60 : timeoutSeconds;
  }

  /** Two instances in one transaction get a branch each. */
  @Override
  public boolean isSameRM(XAResource other) {
    return other == this;
  }

  /** Detaches the session. If Cairn can't be reached, the session expires by itself. */
  @Override
  public void close() {
    keepAlive.shutdownNow();
    call("DELETE", "/sessions/" + encode(session), null, inSession());
  }

  private JsonObject attach() throws XAException {
    var attached = call("PUT", "/sessions/" + encode(session), Map.of(), Map.of()).orThrow();
    epoch = text(attached, "epoch");
    return attached;
  }

  /** The application may make no call for a long time. If the session has expired all the same, the next start attaches it again. */
  private void renew() {
    call("PUT", "/sessions/" + encode(session), Map.of(), inSession());
  }

  private Map<String, String> inSession() {
    return Map.of("Session", session, "Session-Epoch", epoch);
  }

  private JsonObject work(String path, Object body) throws XAException {
    String xid = branch;
    if (xid == null) throw failure(XAER_OUTSIDE, "Cairn is in no transaction: begin one, and enlist this resource");
    var headers = new HashMap<>(inSession());
    headers.put("Xid", xid);
    // With this key, a repeated send adds its message once.
    if (path.endsWith("/messages")) headers.put("Idempotency-Key", UUID.randomUUID().toString());
    var answer = call("POST", path, body, headers);
    // A call without an answer may have taken effect, so the branch must not commit, even if the caller ignores the exception.
    if (answer.code() != XA_OK) failedBranch = xid;
    return answer.orThrow();
  }

  private void rollBackIfFailed(Xid xid) throws XAException {
    if (!nameOf(xid).equals(failedBranch)) return;
    rollback(xid);
    throw failure(XA_RBROLLBACK, "the branch has failed, so it was rolled back");
  }

  /** Cairn keeps a failed branch until it is rolled back, and a manager that has seen XA_RB* may never ask for that. */
  private void throwAfterRollback(Xid xid, Answer answer) throws XAException {
    if (answer.isRollback()) verb(xid, "rollback", Map.of(), Map.of());
    answer.orThrow();
  }

  private Answer verb(Xid xid, String verb, Object body, Map<String, String> headers) {
    return call("POST", "/dtx/" + nameOf(xid) + "/" + verb, body, headers);
  }

  /** Repeats the call while it gets no answer from Cairn, 429 or 5xx, with pauses of 6 s in all. */
  private Answer call(String method, String path, Object body, Map<String, String> headers) {
    var content = body == null ? HttpRequest.BodyPublishers.noBody() : HttpRequest.BodyPublishers.ofString(JSON.toJson(body));
    var request = HttpRequest.newBuilder(URI.create(url + path)).method(method, content).timeout(Duration.ofSeconds(35));
    request.header("Content-Type", "application/json");
    var token = System.getenv().getOrDefault("CAIRN_TOKEN", "").strip();
    if (!token.isEmpty()) request.header("Authorization", "Bearer " + token);
    headers.forEach(request::header);
    var answer = Answer.none("");
    try {
      for (int attempt = 0; attempt < ATTEMPTS; attempt++) {
        if (attempt > 0) Thread.sleep(firstPauseMs << (attempt - 1));
        try {
          var response = http.send(request.build(), HttpResponse.BodyHandlers.ofString());
          int status = response.statusCode();
          var parsed = objectOf(response.body());
          if (isFromCairn(method, path, status, parsed)) {
            answer = new Answer(status, parsed, attempt > 0);
            if (status != 429 && status < 500) break;
          } else {
            answer = Answer.none(describeForeign(response));
            // A gateway that refuses the token or the request would do so again.
            if (status / 100 == 4 && status != 404 && status != 408 && status != 429) break;
          }
        } catch (IOException error) {
          answer = Answer.none("Cairn at " + url + " gave no answer: " + error);
        }
      }
      return answer;
    } catch (InterruptedException error) {
      Thread.currentThread().interrupt();
      return Answer.none("the call to Cairn was interrupted");
    }
  }

  /** A status proves nothing: a proxy may answer a route that it doesn't know with an empty 200, or with 404. */
  private static boolean isFromCairn(String method, String path, int status, JsonObject body) {
    // Cairn's 404 for a path that a proxy has changed says nothing about a branch.
    if (status >= 400) return has(body, "code", "detail", "retryable") && !text(body, "detail").startsWith("there is no route ");
    if (status / 100 != 2) return false;
    // These have no body, so a proxy's 204 can't be told from Cairn's.
    if (method.equals("DELETE") || path.matches("/dtx/.*/forget")) return status == 204;
    if (path.startsWith("/dtx/")) return text(body, "xa").startsWith("XA_");
    if (path.startsWith("/dtx?")) return count(body, "branches", "xid") >= 0;
    if (path.startsWith("/sessions/")) return has(body, "session", "epoch");
    if (path.startsWith("/deliveries/")) return count(body, "outcomes", "deliveryId", "status") == 1;
    if (method.equals("PATCH")) return has(body, "queue", "leaseSeconds", "partitions");
    if (path.endsWith("/messages")) return count(body, "messages", "messageId", "duplicate") == 1;
    return count(body, "deliveries", "deliveryId", "body") >= 0;
  }

  /** The length of a list whose items all have these fields. Otherwise -1. */
  private static int count(JsonObject body, String list, String... fields) {
    if (!(body.get(list) instanceof JsonArray items)) return -1;
    for (JsonElement item : items) if (!(item instanceof JsonObject object && has(object, fields))) return -1;
    return items.size();
  }

  private static boolean has(JsonObject object, String... fields) {
    return Arrays.stream(fields).allMatch(field -> object.get(field) instanceof JsonPrimitive);
  }

  private String describeForeign(HttpResponse<String> response) {
    String start = "HTTP " + response.statusCode() + " from " + url;
    var location = response.headers().firstValue("Location");
    if (response.statusCode() / 100 == 3 && location.isPresent()) return start + " redirects to " + location.get() + ": use Cairn's final URL";
    String excerpt = response.body().substring(0, Math.min(response.body().length(), 200));
    return start + " is not Cairn's answer (" + excerpt + "): check the URL, and the proxy before Cairn";
  }

  private record Answer(int status, JsonObject body, boolean isRepeat) {
    /** Says nothing about the branch. */
    static Answer none(String detail) {
      return new Answer(0, JSON.toJsonTree(Map.of("xa", "XAER_RMFAIL", "detail", detail)).getAsJsonObject(), false);
    }

    int code() {
      return CODES.getOrDefault(text(body, "xa"), status / 100 == 2 ? XA_OK : XAER_RMERR);
    }

    boolean is(String problem) {
      return text(body, "code").equals(problem);
    }

    boolean isRollback() {
      return code() >= XA_RBBASE && code() <= XA_RBEND;
    }

    String detail() {
      return body.has("detail") ? text(body, "detail") : "Cairn answered " + status + " " + body;
    }

    JsonObject orThrow() throws XAException {
      if (code() != XA_OK) throw failure(code(), detail());
      return body;
    }
  }

  private record ListedXid(String name) implements Xid {
    @Override
    public int getFormatId() {
      return Integer.parseInt(name.split("\\.", -1)[0]);
    }

    @Override
    public byte[] getGlobalTransactionId() {
      return HEX.parseHex(name.split("\\.", -1)[1]);
    }

    @Override
    public byte[] getBranchQualifier() {
      return HEX.parseHex(name.split("\\.", -1)[2]);
    }
  }

  private static String nameOf(Xid xid) {
    return xid.getFormatId() + "." + HEX.formatHex(xid.getGlobalTransactionId()) + "." + HEX.formatHex(xid.getBranchQualifier());
  }

  private static XAException failure(int code, String message) {
    var failure = new XAException(message);
    failure.errorCode = code;
    return failure;
  }

  /** A 204 has no body, and a gateway's may be HTML. */
  private static JsonObject objectOf(String body) {
    try {
      return Optional.ofNullable(JSON.fromJson(body, JsonObject.class)).orElseGet(JsonObject::new);
    } catch (JsonParseException error) {
      return new JsonObject();
    }
  }

  private static String text(JsonObject object, String field) {
    return has(object, field) ? object.get(field).getAsString() : "";
  }

  private static String encode(String text) {
    return URLEncoder.encode(text, UTF_8);
  }
}
