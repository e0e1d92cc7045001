export function GET(request) {
  const name = /key-(ann|bob)/.exec([...request.headers.values()].join())?.[1];
  return new Response(name ? `mark(user ${name})` : 'mark(anybody)');
}
