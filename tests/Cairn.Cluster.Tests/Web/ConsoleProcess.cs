using System.Diagnostics;
using System.Net;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.Web;

/// <summary>A cairn-web process that serves HTTPS with the certificate from <c>cairn web setup</c>.</summary>
internal sealed class ConsoleProcess(TestCluster cluster, int port = 7443, params string[] options) : IAsyncDisposable
{
    private Process? _process;

    public static string FrontEnd { get; } =
        Path.GetFullPath("../../../../../src/daemons/Cairn.Web/ui", AppContext.BaseDirectory);

    public string Url => $"https://{cluster.Address}:{port}";

    public async Task<ConsoleProcess> StartAsync()
    {
        await cluster.CairnAsync("web", "setup");
        await cluster.CairnAsync("web", "allow", "client.admin", "--manage-access", "--yes-i-really-mean-it");
        string log = Path.Combine(cluster.DataDirectory, "log", $"web-{port}.log");
        await File.WriteAllTextAsync(log, "");
        _process = Process.Start(
            "/bin/sh",
            [
                "-c",
                "exec \"$@\" >>\"$0\" 2>&1",
                log,
                CairnExecutable.GetPath("cairn-web"),
                "--conf",
                cluster.ConfPath,
                "--https",
                $"{cluster.Address}:{port}",
                .. options,
            ]
        );
        await ClusterWaits.WaitForLogAsync(log, "serving the console");
        return this;
    }

    public async Task<string> CreateLinkAsync(params string[] options) =>
        (await cluster.CairnAsync(["web", "login", Url, .. options])).Trim();

    public async Task<ApiClient> LogInAsync(params string[] options)
    {
        ApiClient client = new(Url);
        string link = await CreateLinkAsync(options);
        ApiReply reply = await client.RedeemAsync(link);
        reply.Expect(HttpStatusCode.OK);
        return client;
    }

    public async ValueTask DisposeAsync()
    {
        using Process? process = Interlocked.Exchange(ref _process, null);
        if (process is not null)
        {
            process.Kill();
            await process.WaitForExitAsync();
        }
    }
}
