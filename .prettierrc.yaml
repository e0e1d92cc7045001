printWidth: 100
singleQuote: true
trailingComma: es5 # the preload module runs in Node 6, which allows none in calls
