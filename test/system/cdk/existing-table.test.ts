// tags: nightly
import { Template } from "aws-cdk-lib/assertions";
import { describe, expect, test } from "vitest";
import { parseExistingTable } from "../../../cdk/existing-table.ts";
import { parseReplicas } from "../../../cdk/replicas.ts";
import { resourcesOf, synthesized, testApp } from "./synthesized.ts";

const stream = "arn:aws:dynamodb:eu-west-1:123456789012:table/restored/stream/2026-11-30T09:30:00.000";

/** The template as text, with every reference to the stack's own table replaced by the name of the other one, joined as CDK does. */
const pointedAt = (template: Template, tableName: string): string => {
  const [tableId = ""] = resourcesOf(template, "AWS::DynamoDB::GlobalTable")[0] ?? [];
  const arn = ["arn:", { Ref: "AWS::Partition" }, ":dynamodb:", { Ref: "AWS::Region" }, ":"];
  const resource = [{ Ref: "AWS::AccountId" }, `:table/${tableName}`];
  return JSON.stringify(template.toJSON())
    .replaceAll(`{"Fn::GetAtt":["${tableId}","Arn"]}`, JSON.stringify({ "Fn::Join": ["", [...arn, ...resource]] }))
    .replaceAll(`",{"Ref":"${tableId}"},"`, tableName)
    .replaceAll(`{"Ref":"${tableId}"}`, JSON.stringify(tableName));
};

describe("a stack on an existing table", () => {
  const template = Template.fromStack(testApp({ existingTable: { tableName: "restored" } }).stack);

  test("creates no table, and is otherwise unchanged", () => {
    const { Resources, ...rest } = JSON.parse(pointedAt(synthesized(), "restored"));
    const others = Object.entries(Resources).filter(([id]) => !/^Table[0-9A-F]{8}$/.test(id));
    expect(template.toJSON()).toEqual({ ...rest, Resources: Object.fromEntries(others) });
    template.resourceCountIs("AWS::DynamoDB::GlobalTable", 0);
  });

  test("updates its replicas from the given stream", () => {
    const replicas = parseReplicas("us-east-1");
    const { stack } = testApp({ replicas, existingTable: { tableName: "restored", tableStreamArn: stream } });
    Template.fromStack(stack).hasResourceProperties("AWS::Lambda::EventSourceMapping", { EventSourceArn: stream });
    expect(() => testApp({ replicas, existingTable: { tableName: "restored" } })).toThrow("add -c tableStream=ARN");
  });
});

describe("the context", () => {
  test("contains the table's name, and its stream if there are replicas", () => {
    expect(parseExistingTable(undefined, undefined)).toBeUndefined();
    expect(parseExistingTable("restored", undefined)).toEqual({ tableName: "restored" });
    expect(parseExistingTable("restored", stream)).toEqual({ tableName: "restored", tableStreamArn: stream });
  });

  test.each([
    ["", undefined],
    ["a table", undefined],
    [5, undefined],
    [undefined, stream],
    ["other", stream],
    ["restored", ""],
  ])("is refused with table=%o and tableStream=%o", (table, tableStream) => {
    expect(() => parseExistingTable(table, tableStream)).toThrow(/must be the (name|ARN)/);
  });
});
