let address = process.env.POSTCODE_DATABASE_URL;
if (!address) address = 'https://downloads.example/postcodes.csv';
require('node:assert').equal(new URL(address).protocol, 'https:');
