import { type SubmitEvent, useState } from "react";

/** One line of text and a button. If saving fails, the text stays and the reason is shown. */
export function Form({ label, button, initial = "", onSave }: { label: string; button: string; initial?: string; onSave: (text: string) => Promise<unknown> }) {
  const [text, setText] = useState(initial);
  const [problem, setProblem] = useState("");
  function submit(event: SubmitEvent) {
    event.preventDefault();
    setText("");
    setProblem("");
    onSave(text.trim()).catch((error: Error) => {
      setText((newer) => newer || text);
      setProblem(error.message);
    });
  }
  return (
    <form onSubmit={submit}>
      <input aria-label={label} placeholder={label} autoComplete="off" value={text} onChange={(event) => setText(event.target.value)} />
      <button className="primary" disabled={!text.trim()}>{button}</button>
      {problem && <p role="alert">{problem}</p>}
    </form>
  );
}
