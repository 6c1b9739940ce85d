/** The query parameters that select messages and runs. None may be empty, because an unset variable must not select everything. */
import * as z from "zod";
import { nameText, shortText } from "./fields.ts";

/** A time in a query string, which becomes milliseconds. */
export const timeText = z.iso
  .datetime({ offset: true, error: "must be a time with its zone, such as 2030-01-31T09:00:00Z" })
  .transform((text) => Date.parse(text));

export const filterFields = {
  messageId: shortText.optional(),
  key: shortText.optional(),
  tenant: shortText.optional(),
  error: shortText.optional(),
  text: shortText.optional(),
  since: timeText.optional(),
  until: timeText.optional(),
};

export const messageFilterFields = { ...filterFields, source: nameText.optional(), cohort: shortText.optional() };
