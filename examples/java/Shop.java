import bitronix.tm.TransactionManagerServices;
import bitronix.tm.resource.ehcache.EhCacheXAResourceProducer;
import bitronix.tm.resource.jdbc.PoolingDataSource;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.util.Arrays;
import java.util.List;
import javax.transaction.Status;
import javax.transaction.TransactionManager;

/** Writes rows and messages in one transaction of Bitronix. Each start first finishes what a killed process has left. */
public final class Shop {
  private final TransactionManager manager;
  private final PoolingDataSource database;
  private final CairnXAResource cairn;

  private Shop(TransactionManager manager, PoolingDataSource database, CairnXAResource cairn) {
    this.manager = manager;
    this.database = database;
    this.cairn = cairn;
  }

  /** A row and a message, or neither. */
  private String order(Connection connection, String item) throws Exception {
    try (PreparedStatement insert = connection.prepareStatement("insert into orders values (?)")) {
      manager.getTransaction().enlistResource(cairn);
      cairn.send("orders", item);
      insert.setString(1, item);
      insert.executeUpdate();
      return "ordered " + item;
    }
  }

  /** One row for each message. The table has no key that would hide a second one. */
  private String ship(Connection connection) throws Exception {
    try (PreparedStatement insert = connection.prepareStatement("insert into shipments values (?)")) {
      manager.getTransaction().enlistResource(cairn);
      var item = cairn.receive("orders", 0);
      if (item.isEmpty()) return "nothing to ship";
      insert.setString(1, item.get());
      insert.executeUpdate();
      return "shipped " + item.get();
    }
  }

  private interface Work {
    String run(Connection connection) throws Exception;
  }

  private boolean transaction(Work work) throws Exception {
    manager.begin();
    try {
      String done;
      try (var connection = database.getConnection(); var check = connection.createStatement()) {
        done = work.run(connection);
        // If the work has caught an SQLException, PostgreSQL would roll back at the prepare, and report success. Then this fails.
        check.execute("select 1");
      }
      manager.commit();
      System.out.println(done);
      return true;
    } catch (Exception error) {
      System.out.println("failed: " + error.getMessage());
      if (manager.getStatus() != Status.STATUS_NO_TRANSACTION) manager.rollback();
      return false;
    }
  }

  public static void main(String[] args) throws Exception {
    if (args.length == 0 || !List.of("order", "ship", "recover").contains(args[0])) {
      System.err.println("usage: java Shop order ITEM... | ship | recover");
      System.exit(2);
    }
    // The manager recognizes its branches by this id, and keeps its decisions in two files of the current folder.
    TransactionManagerServices.getConfiguration().setServerId("shop");
    var database = openDatabase(System.getenv().getOrDefault("JDBC_URL", "jdbc:postgresql://127.0.0.1/postgres"));
    boolean succeeded = true;
    try (var cairn = new CairnXAResource(System.getenv().getOrDefault("CAIRN_URL", "http://127.0.0.1:8080"), "shop")) {
      cairn.declare("orders");
      // Despite its name, this class registers any XAResource. The manager recovers the registered resources when it starts.
      EhCacheXAResourceProducer.registerXAResource("cairn", cairn);
      var manager = TransactionManagerServices.getTransactionManager();
      try {
        var shop = new Shop(manager, database, cairn);
        if (args[0].equals("ship")) succeeded = shop.transaction(shop::ship);
        if (args[0].equals("order")) {
          for (String item : Arrays.copyOfRange(args, 1, args.length)) succeeded &= shop.transaction(connection -> shop.order(connection, item));
        }
      } finally {
        manager.shutdown();
      }
    } finally {
      database.close();
    }
    System.exit(succeeded ? 0 : 1);
  }

  private static PoolingDataSource openDatabase(String url) {
    var database = new PoolingDataSource();
    database.setUniqueName("postgres");
    database.setClassName("org.postgresql.xa.PGXADataSource");
    database.getDriverProperties().setProperty("url", url);
    database.setMaxPoolSize(2);
    database.init();
    return database;
  }
}
