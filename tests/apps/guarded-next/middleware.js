import { NextResponse } from 'next/server';

export const config = { matcher: '/members' };

export function middleware(request) {
  const isMember = /key-(ann|bob)/.test([...request.headers.values()].join());
  return isMember ? NextResponse.next() : new NextResponse('Log in.', { status: 401 });
}
