/** A question or an outcome, and below it what the user should know. */
export function Points({ text, points }: { text: string; points: string[] }) {
  return (
    <>
      <p>{text}</p>
      {points.length > 0 && (
        <ul className="points">
          {points.map((point, at) => (
            <li key={at}>{point}</li>
          ))}
        </ul>
      )}
    </>
  );
}
