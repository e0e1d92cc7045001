title: mongo-express
package: mongo-express
settings:
  adminProbe: GET /
