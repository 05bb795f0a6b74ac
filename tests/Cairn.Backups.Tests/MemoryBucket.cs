using System.Collections.Concurrent;
using System.Net;
using System.Text;

namespace Cairn.Backups.Tests;

/// <summary>An HTTP server with as much of S3 as a target needs. It does not check signatures.</summary>
internal sealed class MemoryBucket : IDisposable
{
    private const string BucketPath = "/bucket/";

    private readonly ConcurrentDictionary<string, byte[]> _objects = new();
    private readonly HttpListener _listener = new();

    /// <param name="address">A loopback address that the test has reserved.</param>
    public MemoryBucket(string address)
    {
        string endpoint = $"http://{address}:19000";
        Location = new BackupLocation(endpoint + BucketPath) { AccessKey = "access", SecretKey = "secret" };
        _listener.Prefixes.Add($"{endpoint}/");
        _listener.Start();
        _ = AcceptAsync();
    }

    public BackupLocation Location { get; }

    /// <summary>Receives the key of each request, which waits for the result.</summary>
    public Func<string, Task> OnRequest { get; set; } = static _ => Task.CompletedTask;

    public void Dispose() => _listener.Close();

    private async Task AcceptAsync()
    {
        try
        {
            while (true)
            {
                _ = AnswerAsync(await _listener.GetContextAsync());
            }
        }
        catch (Exception) when (!_listener.IsListening)
        {
            // The test has ended.
        }
    }

    private async Task AnswerAsync(HttpListenerContext context)
    {
        string key = context.Request.Url!.AbsolutePath.Replace(BucketPath, "");
        using MemoryStream content = new();
        await context.Request.InputStream.CopyToAsync(content);
        await OnRequest(key);

        byte[]? body = Execute(context.Request, key, content.ToArray());
        context.Response.StatusCode = body is null ? 404 : 200;
        body ??= "<Error><Code>NoSuchKey</Code></Error>"u8.ToArray();
        context.Response.Close(body, willBlock: true);
    }

    /// <returns>The body of the response, or null if the object does not exist.</returns>
    private byte[]? Execute(HttpListenerRequest request, string key, byte[] content)
    {
        switch (request.HttpMethod)
        {
            case "PUT":
                _objects[key] = content;
                return [];
            case "DELETE":
                _objects.TryRemove(key, out _);
                return [];
            default:
                string? prefix = request.QueryString["prefix"];
                return prefix is null ? _objects.GetValueOrDefault(key) : List(prefix);
        }
    }

    private byte[] List(string prefix)
    {
        IEnumerable<string> entries = _objects
            .Keys.Where(key => key.StartsWith(prefix, StringComparison.Ordinal))
            .Select(key => key[prefix.Length..].Split('/')[0])
            .Select(name => $"<Contents><Key>{prefix}{name}</Key></Contents>");
        return Encoding.UTF8.GetBytes($"<ListBucketResult>{string.Concat(entries)}</ListBucketResult>");
    }
}
