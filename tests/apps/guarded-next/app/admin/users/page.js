export default function Page() {
  return <p>mark(password)</p>;
}
