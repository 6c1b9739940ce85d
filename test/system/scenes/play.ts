import { beforeAll, it } from "vitest";
import { databaseName } from "../../client/support/sql/database.ts";
import type { SqlServer } from "../../client/support/sql/server.ts";
import type { Scene } from "./scenes.ts";
import { type Command, newStage } from "./stage.ts";

export interface Performance {
  readonly scene: Scene;
  readonly worker: Command;
}

export const allWith = (worker: Command, scenes: readonly Scene[]): readonly Performance[] =>
  scenes.map((scene) => ({ scene, worker }));

/** Gives each scene to only one of the workers, in turn. */
export const dealtTo = (workers: readonly Command[], scenes: readonly Scene[]): readonly Performance[] =>
  workers.flatMap((worker, i) =>
    allWith(
      worker,
      scenes.filter((_, j) => j % workers.length === i),
    ),
  );

/** Makes a test of each. They mostly wait, so they run side by side, for which the file must call `useSideBySide`. */
export function play(performances: readonly Performance[], server: SqlServer): void {
  // Many drivers use TLS if the server offers it, and a gate could then not read their statements.
  beforeAll(async () => {
    if (databaseName !== "mysql") return;
    await server.pool.query("set global tls_version = ''");
    await server.pool.query("alter instance reload tls no rollback on error");
  });
  const aloneLast = performances.toSorted((a, b) => Number(a.scene.isAlone ?? 0) - Number(b.scene.isAlone ?? 0));
  for (const { scene, worker } of aloneLast) {
    it(`${worker.name}, ${scene.name}`, { concurrent: !scene.isAlone }, async () => {
      const stage = await newStage(server, worker, scene);
      await scene.play(stage);
      await stage.expectNormalWork();
    });
  }
}
