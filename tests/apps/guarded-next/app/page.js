export default function Page() {
  return <p>mark(anybody)</p>;
}
