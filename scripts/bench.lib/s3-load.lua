-- A script for wrk that sends S3 requests. Its arguments are METHOD SIZE PATHS-OR-FIRST-KEY.
-- If the last argument is a number, the requests use ascending keys after that number, under the path of wrk's URL.
-- Otherwise it names a file with one path per line, and the requests cycle through those paths.
local method
local body
local first_key
local paths = {}
local sent = 0

function init(args)
    method = args[1]
    if method == "PUT" then
        body = string.rep("x", tonumber(args[2]))
    end

    first_key = tonumber(args[3])
    if not first_key then
        for line in io.lines(args[3]) do
            table.insert(paths, line)
        end
    end
end

function request()
    sent = sent + 1
    local path
    if first_key then
        path = string.format("%s/%010d", wrk.path, first_key + sent)
    else
        path = paths[sent % #paths + 1]
    end
    return wrk.format(method, path, nil, body)
end

-- Prints "result REQUESTS REQUESTS-PER-SECOND LONGEST-MILLISECONDS ERRORS". wrk reports its times in microseconds.
function done(summary, latency)
    local rate = summary.requests / summary.duration * 1e6
    local errors = summary.errors
    local error_count = errors.status + errors.read + errors.write + errors.timeout
    print(string.format("result %d %.1f %.0f %d", summary.requests, rate, latency.max / 1e3, error_count))
end
