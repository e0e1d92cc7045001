export default function Page() {
  return <p>mark(office)</p>;
}
