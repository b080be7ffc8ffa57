/**
 * Runs a scene's script, and says how it ends.
 *
 * @module
 */
import type { Scene } from "./scenes.ts";
import type { World } from "./world.ts";

/**
 * Starts a scene's script, and returns the function that stops it. Call that before the user changes the cluster: the
 * script might otherwise wait for a state that never comes, or narrate what has not happened.
 */
export function startScript(scene: Scene, world: World): () => void {
  // Once this is revoked, the script's next use of the world throws, which ends it.
  const { proxy, revoke } = Proxy.revocable(world, {
    get(target, name): unknown {
      const value = Reflect.get(target, name);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
  let isRunning = true;
  const end = (text: string): void => {
    if (!isRunning) return;
    isRunning = false;
    revoke();
    world.losesMessage = () => false;
    world.timeoutJitter.clear();
    world.narrate(`${text} Choose it again to replay it.`);
  };
  scene.play(proxy).then(() => end("The scene has ended."), (error) => end(`The scene failed: ${error.message}.`));
  return () => end("You have taken over, so the scene has stopped.");
}
