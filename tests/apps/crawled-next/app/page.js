export default function Home() {
  return <a href="/products/1">Products</a>;
}
