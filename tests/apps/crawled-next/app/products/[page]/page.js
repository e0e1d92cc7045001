import { setTimeout as sleep } from 'node:timers/promises';
import Link from 'next/link';

export const dynamic = 'force-dynamic';

const PRODUCTS_PER_PAGE = 150;

function Product({ id }) {
  return (
    <li>
      <Link href={`/products/${id}`}>Product {id}</Link>
      <p>{(id / 7).toLocaleString('en', { style: 'currency', currency: 'EUR' })}</p>
    </li>
  );
}

export default async function Products({ params }) {
  const first = Number((await params).page) * PRODUCTS_PER_PAGE;
  await sleep(2); // for a database
  return (
    <ul>
      {Array.from({ length: PRODUCTS_PER_PAGE }, (_, index) => (
        <Product key={index} id={first + index} />
      ))}
    </ul>
  );
}
