FROM node:20-alpine AS base
WORKDIR /app
COPY . .
ENV GREETING="Hello from ENV"
EXPOSE 3000
CMD ["node", "main/start.js"]
