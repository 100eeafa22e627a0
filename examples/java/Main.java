// Quorate from Java, with jetcd: mvn -q compile exec:java

import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.watch.WatchResponse;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

public class Main {
  static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }

  public static void main(String[] args) throws Exception {
    var endpoint = System.getenv().getOrDefault("ENDPOINT", "localhost:2379");
    var key = bytes("examples/java/greeting");
    try (var client = Client.builder().endpoints("http://" + endpoint).build()) {
      var kv = client.getKVClient();
      kv.put(key, bytes("hello")).get();
      var seen = kv.get(key).get().getKvs().getFirst();
      IO.println("read: " + seen.getValue());

      // Write only if nobody else has since we read.
      var unchanged = new Cmp(key, Cmp.Op.EQUAL, CmpTarget.modRevision(seen.getModRevision()));
      var put = Op.put(key, bytes("hello, world"), PutOption.DEFAULT);
      for (var label : List.of("swapped: ", "swapped again: ")) {
        IO.println(label + kv.txn().If(unchanged).Then(put).commit().get().isSucceeded());
      }

      // A watch that begins behind what we have read misses nothing.
      var changed = new CompletableFuture<WatchResponse>();
      var from = WatchOption.builder().withRevision(seen.getModRevision() + 1).build();
      try (var _ = client.getWatchClient().watch(key, from, changed::complete)) {
        var change = changed.get(30, TimeUnit.SECONDS).getEvents().getFirst();
        IO.println("watched: " + change.getKeyValue().getValue());
      }

      // A key with a lease goes when that expires or is revoked.
      var lease = client.getLeaseClient().grant(60).get().getID();
      kv.put(key, bytes("for now"), PutOption.builder().withLeaseId(lease).build()).get();
      client.getLeaseClient().revoke(lease).get();
      IO.println("keys after the lease: " + kv.get(key).get().getCount());
    }
  }
}
