title: JSON Server
package: json-server
settings:
  ownLogin: false
  adminProbe: GET /
detected:
  args: [db.json]
  persistent: [db.json]
  files:
    db.json: |
      {
        "posts": [{ "id": "1", "title": "Hello" }]
      }
