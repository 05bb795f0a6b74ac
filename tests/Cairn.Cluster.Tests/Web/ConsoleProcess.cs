using System.Diagnostics;
using System.Net;
using System.Net.Http.Json;
using System.Text.Json.Nodes;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.Web;

/// <summary>A cairn-web process that serves HTTPS with the certificate from <c>cairn web setup</c>.</summary>
internal sealed class ConsoleProcess(TestCluster cluster, int port = 7443, params string[] options) : IAsyncDisposable
{
    private Process? _process;

    public static string FrontEnd { get; } = Path.GetFullPath("../../../../../src/daemons/Cairn.Web/ui", AppContext.BaseDirectory);

    public string Url => $"https://{cluster.Address}:{port}";

    public async Task<ConsoleProcess> StartAsync()
    {
        await cluster.CairnAsync("web", "setup");
        await cluster.CairnAsync("web", "allow", "client.admin");
        string log = Path.Combine(cluster.DataDirectory, "log", $"web-{port}.log");
        await File.WriteAllTextAsync(log, "");
        _process = Process.Start(
            "/bin/sh",
            [
                "-c", "exec \"$@\" >>\"$0\" 2>&1", log, CairnExecutable.GetPath("cairn-web"), "--conf", cluster.ConfPath,
                "--https", $"{cluster.Address}:{port}", .. options,
            ]);
        await ClusterWaits.WaitForLogAsync(log, "serving the console");
        return this;
    }

    public async Task<string> CreateLinkAsync(params string[] options) =>
        (await cluster.CairnAsync(["web", "login", Url, .. options])).Trim();

    public async Task<ApiClient> LogInAsync(params string[] options)
    {
        ApiClient client = new(Url);
        (await client.RedeemAsync(await CreateLinkAsync(options))).Expect(HttpStatusCode.OK);
        return client;
    }

    public async ValueTask DisposeAsync()
    {
        using Process? process = Interlocked.Exchange(ref _process, null);
        process?.Kill();
        await (process?.WaitForExitAsync() ?? Task.CompletedTask);
    }
}

internal sealed record ApiReply(HttpStatusCode Status, JsonNode Body, HttpResponseMessage Response)
{
    public JsonNode Expect(HttpStatusCode status, string text = "")
    {
        Assert.True(Status == status && $"{Body}".Contains(text), $"{Response.RequestMessage!.RequestUri}: {Status} {Body}");
        return Body;
    }
}

/// <summary>A client of the JSON API, with its own cookies.</summary>
internal sealed class ApiClient(string url) : IDisposable
{
    public HttpClient Http { get; } =
        new(new SocketsHttpHandler { UseProxy = false, SslOptions = { RemoteCertificateValidationCallback = (_, _, _, _) => true } })
        {
            BaseAddress = new($"{url}/api/"), Timeout = Hang.Limit, DefaultRequestHeaders = { { "Cairn-Console", "1" } },
        };

    public Task<ApiReply> RedeemAsync(string link) => PostAsync("session", new JsonObject { ["token"] = link.Split("#login=")[1] });

    public Task<ApiReply> GetAsync(string path) => SendAsync(() => Http.GetAsync(path));

    public Task<ApiReply> PostAsync(string path, JsonNode body) => SendAsync(() => Http.PostAsJsonAsync(path, body));

    public Task<ApiReply> ActAsync(string action, string arguments, string? confirm = null, string? identity = null) => PostAsync(
        $"actions/{action}",
        new JsonObject { ["arguments"] = JsonNode.Parse(arguments.Replace('\'', '"')), ["confirm"] = confirm, ["identity"] = identity });

    public void Dispose() => Http.Dispose();

    /// <summary>The console gives up on a slow cluster sooner than a test may.</summary>
    private static Task<ApiReply> SendAsync(Func<Task<HttpResponseMessage>> send) => Hang.UntilAsync(
        async () =>
        {
            HttpResponseMessage response = await send();
            return new ApiReply(response.StatusCode, JsonNode.Parse(await response.Content.ReadAsStringAsync())!, response);
        },
        static reply => reply.Status != HttpStatusCode.ServiceUnavailable);
}
