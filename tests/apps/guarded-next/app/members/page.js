export default function Page() {
  return <p>mark(member)</p>;
}
