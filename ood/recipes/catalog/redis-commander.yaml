title: Redis Commander
package: redis-commander
settings:
  adminProbe: GET /connections
