-- Makes every request different, like browsers with their own extensions and languages.
local count = 0

request = function()
  count = count + 1
  return wrk.format("GET", "/", { ["User-Agent"] = "Browser/" .. count, ["Accept-Encoding"] = "gzip, br" })
end
