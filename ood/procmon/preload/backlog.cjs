'use strict';
/**
 * Notices that requests on handed-off connections pile up, which ood can't see. It then tells the proxy processes, and
 * hands connections back between their requests, so that the next ones wait in ood's queue.
 */
const { pathOf } = require('./flight.cjs');
const { afterTurn, isQuiet } = require('./handback.cjs');
const { httpSockets } = require('./internals.cjs');

/** These mirror ood/proxy/core/admission/backlog.py, which explains them. */
const CROWD = 12;
const LATE_FACTOR = 1.5;
const LATE_MILLISECONDS = 30;
const FRONT_SHARE = 0.15;
const EVIDENCE = 4;
/** A backlog grows gradually. A greater jump in the response time comes from another kind of request. */
const JUMP_FACTOR = 3;
/** The event loop is behind once `sample`, which is due every 100 ms, hasn't run for this long. */
const OVERDUE_MILLISECONDS = 110;
/** It has a backlog if it then sends responses for this long without catching up. */
const BLOCKED_MILLISECONDS = 80;
/** Calls of `sample` over which the usual number of open requests rises, and falls. */
const RISE_SAMPLES = 100;
const FALL_SAMPLES = 5;
/** For cheaper requests, the way through a proxy process would cost more than the queue saves. */
const REQUEST_MILLISECONDS_MIN = 1;
/** Time for which connections are handed back; ood pauses its hand-offs for twice as long. */
const RETURN_MILLISECONDS = 1000;
/** Shortest interval between two reports, or scans of all connections. */
const CHECK_MILLISECONDS = 50;
const LOCAL_CLIENT = /^(?:(?:::ffff:)?127\.0\.0\.1|::1)$/;

const { performance } = globalThis;

/**
 * @typedef {import('net').Socket} Socket
 * @typedef {import('http').ServerResponse} Response
 * @typedef {{
 *   inFlight: number, counts: { requests: number }, servers: { open: Set<{ _connections: number }> },
 *   hosts: { isExtraPort(socket: Socket): boolean }, began(socket: Socket): number | undefined,
 *   target(response: Response): string
 * }} Requests
 * @typedef {{ movable(socket: Socket): boolean, send(socket: Socket, done: () => void): boolean }} HandBack
 */

class Backlog {
  /** @type {Set<{ send(message: object): void }>} */
  proxies = new Set();
  sampledAt = performance.now();
  sampledRequests = 0;
  usualOpen = 0;
  /** Open requests beyond chance. */
  crowd = CROWD;
  /** Responses since the event loop fell behind. */
  blocked = { count: 0, since: 0 };
  /** The latest slow responses: their total time, and when the last of their requests began. */
  group = { count: 0, ms: 0, began: 0 };
  /** Mean times of the fastest and the latest group since the crowd formed; 0 without one. */
  fastestMs = 0;
  latestMs = 0;
  checkedAt = 0;
  returnUntil = 0;
  /** Connections that were busy until after that time. Left here, they would keep the backlog up. */
  stragglers = new WeakSet();
  sweepSoon = afterTurn(() => this.sweep());

  /**
   * @param {Requests} requests
   * @param {HandBack} handBack
   */
  constructor(requests, handBack) {
    this.requests = requests;
    this.handBack = handBack;
  }

  /** @param {number} now */
  sample(now) {
    const { inFlight, counts } = this.requests;
    this.sampledAt = now;
    this.sampledRequests = counts.requests;
    this.blocked.count = 0;
    const change = inFlight - this.usualOpen;
    this.usualOpen += change / (change > 0 ? RISE_SAMPLES : FALL_SAMPLES);
    this.crowd = CROWD + this.usualOpen + 3 * Math.sqrt(this.usualOpen);
    if (inFlight < this.crowd) this.latestMs = this.group.count = this.group.ms = 0;
  }

  /** Note a connection that has arrived. */
  connectionReady() {
    if (this.sampledAt < this.returnUntil) this.sweepSoon();
  }

  /**
   * @param {Response} response
   * @param {Socket} socket
   * @param {number} began
   * @param {number} now
   */
  answered(response, socket, began, now) {
    if (began < this.returnUntil) {
      this.stragglers.add(socket);
      this.sweepSoon();
    }
    const elapsed = now - this.sampledAt;
    const isCrowded = now - began > LATE_MILLISECONDS && this.requests.inFlight >= this.crowd;
    if (!isCrowded && elapsed < OVERDUE_MILLISECONDS) return;
    const arrived = this.requests.counts.requests - this.sampledRequests;
    if (arrived * REQUEST_MILLISECONDS_MIN > Math.max(elapsed, OVERDUE_MILLISECONDS)) return;
    const client = response.req?.headers?.['x-forwarded-for'];
    if (typeof client !== 'string' || LOCAL_CLIENT.test(client)) return; // these never wait
    if (elapsed >= OVERDUE_MILLISECONDS && this.isBlocked(now))
      this.report(now, elapsed, socket, response);
    else if (isCrowded && this.isGrowing(began, now))
      this.report(now, this.latestMs, socket, response);
  }

  /**
   * Whether one turn of the event loop answers request after request, while more may wait unread.
   * @param {number} now
   */
  isBlocked(now) {
    const { blocked } = this;
    if (blocked.count++ === 0) blocked.since = now;
    if (blocked.count < EVIDENCE || now - blocked.since < BLOCKED_MILLISECONDS) return false;
    const servers = [...this.requests.servers.open];
    return servers.some((server) => server._connections >= CROWD) && this.mayCheck(now);
  }

  /**
   * Whether responses come in order, and take ever longer.
   * @param {number} began
   * @param {number} now
   */
  isGrowing(began, now) {
    const { group } = this;
    group.ms += now - began;
    group.began = Math.max(group.began, began);
    if (++group.count < EVIDENCE) return false;
    this.group = { count: 0, ms: 0, began: 0 };
    const ms = group.ms / group.count;
    if (ms < this.fastestMs || ms > JUMP_FACTOR * this.latestMs) this.fastestMs = ms;
    this.latestMs = ms;
    if (ms < LATE_FACTOR * this.fastestMs + LATE_MILLISECONDS || !this.mayCheck(now)) return false;
    const inOrder = this.isAtFront(group.began, now - JUMP_FACTOR * ms);
    if (!inOrder) this.fastestMs = ms;
    return inOrder;
  }

  /**
   * Whether few open requests are older than `began`. Those from before `since` stay open by design.
   * @param {number} began
   * @param {number} since
   */
  isAtFront(began, since) {
    let older = 0;
    let newer = 0;
    for (const socket of httpSockets(this.requests.servers.open)) {
      const other = this.requests.began(socket);
      if (other === undefined || other < since) continue;
      if (other < began) older++;
      else newer++;
    }
    return newer >= CROWD && older <= FRONT_SHARE * newer;
  }

  /** @param {number} now */
  mayCheck(now) {
    if (now - this.checkedAt < CHECK_MILLISECONDS) return false;
    this.checkedAt = now;
    return true;
  }

  /**
   * @param {number} now
   * @param {number} ms how long requests take
   * @param {Socket} current Node hasn't finished with its response
   * @param {Response} response it has waited in the backlog, so ood limits its route
   */
  report(now, ms, current, response) {
    const path = pathOf(this.requests.target(response));
    const message = { ood: 'backlog', ms: Math.round(ms), method: response.req.method, path };
    for (const proxy of this.proxies) proxy.send(message);
    this.returnUntil = now + RETURN_MILLISECONDS;
    this.sweep(current); // before this turn of the event loop reads their next requests
    this.sweepSoon();
  }

  /** @param {Socket} [except] */
  sweep(except) {
    const returnsAll = performance.now() < this.returnUntil;
    const { servers, hosts } = this.requests;
    const unread = [...httpSockets(servers.open)].filter((socket) => socket.bytesRead === 0);
    for (const socket of [...unread, ...httpSockets(servers.open, 'idle')]) {
      if (!returnsAll && !this.stragglers.has(socket)) continue;
      if (socket === except || !isQuiet(socket) || !this.handBack.movable(socket)) continue;
      if (!hosts.isExtraPort(socket) && !this.handBack.send(socket, this.sweepSoon)) return;
    }
  }
}

module.exports = { Backlog };
