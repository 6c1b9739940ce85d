import static javax.transaction.xa.XAResource.*;

import java.util.Scanner;
import javax.transaction.xa.XAException;
import javax.transaction.xa.Xid;

/** Makes the call that each line of the input names, and prints its XA code and message. */
public final class Calls {
  private record Id(int getFormatId, byte[] getGlobalTransactionId, byte[] getBranchQualifier) implements Xid {}

  public static void main(String[] args) throws XAException {
    CairnXAResource.firstPauseMs = 0;
    String url = System.getenv("CAIRN_URL");
    var xid = new Id(7, new byte[] {7}, new byte[0]);
    try (var cairn = new CairnXAResource(url, "calls");
        var input = new Scanner(System.in)) {
      // One branch lasts for a whole test, which takes more than the default minute on a busy machine.
      cairn.setTransactionTimeout(3600);
      while (input.hasNextLine()) {
        try {
          switch (input.nextLine()) {
            case "attach" -> new CairnXAResource(url, "second").close();
            case "declare" -> cairn.declare("orders");
            case "start" -> cairn.start(xid, TMNOFLAGS);
            case "send" -> cairn.send("orders", "tea");
            case "receive" -> cairn.receive("orders", 0);
            case "end" -> cairn.end(xid, TMSUCCESS);
            case "fail" -> cairn.end(xid, TMFAIL);
            case "prepare" -> cairn.prepare(xid);
            case "commit" -> cairn.commit(xid, false);
            case "rollback" -> cairn.rollback(xid);
            case "forget" -> cairn.forget(xid);
            case "recover" -> cairn.recover(TMSTARTRSCAN);
            default -> throw new IllegalArgumentException("no such call");
          }
          System.out.println("0");
        } catch (XAException error) {
          System.out.println(error.errorCode + " " + error.getMessage().replace('\n', ' '));
        }
      }
    }
  }
}
