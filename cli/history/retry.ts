/** `cairn retry`: one action for all the failures that `cairn failures` finds. */
import type { Query } from "../../client/src/queues/matching.ts";
import { retryCounted } from "../../shared/diagnosis/failures.ts";
import { counted } from "../../shared/diagnosis/words.ts";
import { paragraphs, type Report } from "../service/report.ts";
import type { Service } from "../service/service.ts";
import { countFailures } from "./failures.ts";

/** Counts everywhere before it acts anywhere. Otherwise, a job that fails again could be retried a second time from its new place. */
export const retryFailures = async (service: Service, name: string | undefined, where: Query): Promise<Report> => {
  const { places } = await countFailures(service, name, where);
  const { redriven, ended, left } = await retryCounted(
    service,
    places.filter(({ count }) => count > 0),
  );
  return {
    data: { redriven, ended, left },
    text: paragraphs(
      `Retried ${counted(redriven + ended, "message")}: moved ${counted(redriven, "dead letter")} back, and ended ${counted(ended, "delay")}.`,
      left > 0 &&
        `${counted(left, "dead letter")} stayed, because the queue they came from is deleted or full. Declare it again, or use another: cairn redrive DEAD_LETTER_QUEUE --to QUEUE`,
    ),
    isOpen: left > 0,
  };
};
