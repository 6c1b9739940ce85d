import { applyImages } from "../../shared/broker/cluster/apply-changes.ts";
import { streamed } from "../../shared/edge/triggers.ts";
import { openFeed } from "../../shared/runtime/invocation.ts";
import { imagesOf } from "../../shared/store/stream.ts";

/** Applies the changes of this store's table to one replica. */
export const handler = streamed(openFeed, ({ replica, noted }, records) =>
  applyImages(replica, imagesOf(records), noted),
);
