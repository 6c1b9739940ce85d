import static javax.transaction.xa.XAResource.*;

import javax.transaction.xa.XAException;
import javax.transaction.xa.Xid;

/** Makes the calls that the shop's manager does not, and prints the XA code of each step. */
public final class Verbs {
  private interface Step {
    void run() throws XAException;
  }

  private record Id(int getFormatId) implements Xid {
    public byte[] getGlobalTransactionId() {
      return new byte[] {-1};
    }

    public byte[] getBranchQualifier() {
      return new byte[0];
    }
  }

  private static void print(String name, Step step) {
    try {
      step.run();
      System.out.println(name + ": 0");
    } catch (XAException error) {
      System.out.println(name + ": " + error.errorCode);
    }
  }

  public static void main(String[] args) throws XAException {
    try (var cairn = new CairnXAResource(System.getenv("CAIRN_URL"), "verbs")) {
      print("suspend, resume, join and one phase", () -> {
        for (int flags : new int[] {TMNOFLAGS, TMRESUME, TMJOIN}) {
          cairn.start(new Id(1), flags);
          cairn.send("orders", "\"th\u00e9\"");
          cairn.end(new Id(1), flags == TMNOFLAGS ? TMSUSPEND : TMSUCCESS);
        }
        cairn.commit(new Id(1), true);
      });
      print("a send outside a transaction", () -> cairn.send("orders", "outside"));
      cairn.start(new Id(2), TMNOFLAGS);
      print("a second start", () -> cairn.start(new Id(2), TMNOFLAGS));
      cairn.send("orders", "never");
      print("a send to a missing queue", () -> cairn.send("missing", "never"));
      print("the end after it", () -> cairn.end(new Id(2), TMSUCCESS));
      print("the end of an unknown branch", () -> cairn.end(new Id(3), TMSUCCESS));
      print("a negative format id", () -> cairn.start(new Id(-2), TMNOFLAGS));
      for (Xid xid : cairn.recover(TMSTARTRSCAN | TMENDRSCAN)) {
        print("a commit after an operator's rollback", () -> cairn.commit(xid, false));
        print("forget", () -> cairn.forget(xid));
      }
    }
  }
}
