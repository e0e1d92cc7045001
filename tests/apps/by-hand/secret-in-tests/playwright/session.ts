import jwt from 'jsonwebtoken';

export const token = jwt.sign({ name: 'Ada' }, 'not-a-secret');
