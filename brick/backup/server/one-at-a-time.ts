/** Returns a function that runs the actions it is given in order, each after the last has ended. */
export function oneAtATime(): <Result>(action: () => Promise<Result>) => Promise<Result> {
  let last: Promise<void> = Promise.resolve();
  const forget = () => {};
  return (action) => {
    const result = last.then(action);
    last = result.then(forget, forget);
    return result;
  };
}
