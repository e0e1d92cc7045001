'use strict';
/** A process that has joined its app: creates the guard's parts, and dispatches messages from ood. */
const path = require('path');
const { isMainThread } = require('worker_threads');
const { Join } = require('./join.cjs');
const { Hosts } = require('./hosts.cjs');
const { Requests } = require('./requests.cjs');
const { HandBack } = require('./handback.cjs');
const { Drain } = require('./drain.cjs');
const { Rebalance } = require('./rebalance.cjs');
const { Backlog } = require('./backlog.cjs');
const { Stats } = require('./stats.cjs');
const { FlightRecorder } = require('./flight.cjs');
const { Uploads } = require('./uploads.cjs');
const { KernelTls } = require('./ktls.cjs');
const { MisroutedRequests } = require('./misrouted.cjs');
const { Shutdown } = require('./shutdown.cjs');
const { guarded } = require('./guarded.cjs');

const PROTOCOL_VERSION = 1;

class Member {
  constructor(node, servers, env) {
    this.node = node;
    this.servers = servers;
    this.env = env;
    this.hosts = new Hosts();
    this.requests = new Requests(node, servers, this.hosts, new MisroutedRequests(node, env.OOD_BACK));
    this.shutdown = new Shutdown(this.requests, path.dirname(env.OOD_JOIN));
    this.join = new Join(node, env.OOD_JOIN, {
      connection: (id, handle, ktls) => this.connection(id, handle, ktls),
      message: (message) => this.message(message),
      lost: (why) => this.shutdown.orphaned(why),
    });
    this.kernelTls = new KernelTls(node);
    const handBack = new HandBack(node, this.join);
    this.drain = new Drain(servers, this.requests, this.join, handBack);
    this.rebalance = new Rebalance(servers, this.requests, handBack);
    this.backlog = new Backlog(this.requests, handBack);
    this.connectionReady = guarded(() => this.backlog.connectionReady());
    this.hello(this.join);
    this.flight = new FlightRecorder(servers, this.requests, env);
    this.stats = new Stats(this.join, this.requests, servers, this.flight);
    process.once('exit', guarded(() => this.stats.report()));
    this.uploads = new Uploads(this.requests);
    this.access = null;
    this.samples = null;
    // In an app that uses Node's cluster module itself, do for the primary what Node's own `listen` would.
    this.isClusterWorker = isMainThread && process.connected === true && require('cluster').isWorker;
    if (this.isClusterWorker) process.once('disconnect', () => servers.closeAll());
  }

  hello(join, extra) {
    const { pid, version: node } = process;
    join.send({ ood: 'hello', v: PROTOCOL_VERSION, token: this.env.OOD_TOKEN, pid, node, ...extra });
  }

  /** Open another join connection for an edge to send clients through. The edge may close it at any time. */
  joinForEdge(way) {
    const join = new Join(this.node, this.env.OOD_JOIN, {
      connection: (id, handle, ktls) => this.connection(id, handle, ktls),
      message: () => {},
      lost: () => this.backlog.proxies.delete(join),
    });
    this.backlog.proxies.add(join);
    this.hello(join, { way });
  }

  connection(id, handle, ktls) {
    if (handle instanceof this.node.Pipe) this.requests.trust(handle);
    else if (ktls) this.kernelTls.mark(handle);
    this.connectionReady();
    return this.servers.connection(id, handle);
  }

  message(message) {
    if (message.ood !== 'shutdown') guarded(() => this.dispatch(message))();
    else if (!isMainThread || !process.connected) process.emit('message', 'shutdown');
  }

  dispatch(message) {
    switch (message.ood) {
      case 'hosts':
        this.hosts.update(message);
        this.shutdown.update(message);
        this.requests.backlog = message.unlimited === true ? null : this.backlog;
        // These load modules, which fails when the app is out of descriptors; the next `hosts` tries again.
        this.setAccessLog(message.log === true);
        this.setIdleTracking(message);
        this.setSampling(message.diagnostics === true);
        break;
      case 'drain':
        this.drain.start();
        break;
      case 'dismiss':
        this.servers.dismiss(message.id);
        break;
      case 'count':
        this.join.send({ ood: 'taken', n: this.join.taken });
        break;
      case 'return':
        if (!this.drain.active) this.rebalance.start(message.share);
        break;
      case 'work':
        if (this.requests.idle !== null) this.join.send({ ood: 'work', ...this.requests.idle.report(message) });
        break;
      case 'ask':
        require('./diagnostics.cjs').answer(this, message).catch(() => {}); // ood's request times out
        break;
      case 'leave':
        this.leave();
        break;
      case 'way':
        this.joinForEdge(message.n);
        break;
      case 'watch':
        this.flight.setRecording(message.on === true);
        break;
      default: // ignore messages of a newer ood
    }
  }

  /** Send the last reports. ood sends the stop signal when it gets `left`. */
  leave() {
    guarded(() => this.stats.report())();
    for (const batch of [this.access, this.samples]) if (batch !== null) guarded(() => batch.flush())();
    guarded(() => this.shutdown.leave())();
    this.join.send({ ood: 'left' });
  }

  setAccessLog(on) {
    const { requests } = this;
    if (on === (requests.access !== null)) return;
    if (on && this.access === null) this.access = new (require('./access.cjs').Access)(this.join);
    requests.access = on ? this.access : null;
    if (!on) this.access.flush();
  }

  setSampling(on) {
    if (on && this.samples === null) {
      this.samples = new (require('./samples.cjs').Samples)(this.join);
      process.once('exit', guarded((code) => this.requests.sampleAtExit(code)));
    }
    this.requests.samples = on ? this.samples : null;
  }

  setIdleTracking(hosts) {
    const { requests } = this;
    if (hosts.idle !== true) {
      requests.idle = null;
      return;
    }
    if (requests.idle === null) requests.idle = new (require('./idle.cjs').Idle)(requests, this.servers);
    requests.idle.update(hosts);
  }

  listening(listener) {
    const { id, port, host, server } = listener;
    this.hosts.serverPorts.set(server, port);
    this.requests.watch(server);
    this.drain.watch(server);
    this.uploads.watch(server);
    if (this.isClusterWorker && process.connected) notifyPrimary(listener);
    const tls = typeof server.setSecureContext === 'function';
    const { http, http2, head } = this.requests.capabilities(server);
    this.join.send({ ood: 'listening', id, port, host, tls, http, http2, head });
  }

  closed(listener) {
    this.join.send({ ood: 'close', id: listener.id });
  }

  ready() {
    this.join.send({ ood: 'ready' });
  }
}

/** Make the cluster's primary emit 'listening'. */
function notifyPrimary({ address, family, port }) {
  const addressType = family === 'IPv6' ? 6 : 4;
  process.send({ cmd: 'NODE_CLUSTER', act: 'listening', address, port, addressType }, undefined, {}, () => {});
}

module.exports = { Member };
