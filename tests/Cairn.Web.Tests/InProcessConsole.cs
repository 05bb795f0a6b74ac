using System.Net;
using Cairn.Web.Hosting;

namespace Cairn.Web.Tests;

/// <summary>Runs cairn-web in this process. It serves HTTPS with the certificate from <c>cairn web setup</c>.</summary>
internal sealed class InProcessConsole(InProcessCluster cluster, IPEndPoint address, InProcessService service)
    : IAsyncDisposable
{
    public string Url => $"https://{address}";

    public static async Task<InProcessConsole> StartAsync(InProcessCluster cluster, int port, params string[] options)
    {
        await cluster.CairnAsync("web", "setup");
        await cluster.CairnAsync("web", "allow", "client.admin", "--manage-access", "--yes-i-really-mean-it");
        IPEndPoint address = new(IPAddress.Parse(cluster.Address), port);
        InProcessService service = InProcessService.Start(
            WebCommandLine.Build(),
            ["--conf", cluster.ConfPath, "--https", $"{address}", .. options]
        );
        await service.WaitUntilListeningAsync(address);
        return new InProcessConsole(cluster, address, service);
    }

    public async Task<string> CreateLinkAsync(params string[] options)
    {
        string output = await cluster.CairnAsync(["web", "login", Url, .. options]);
        return output.Trim();
    }

    public async Task<ApiClient> LogInAsync(params string[] options)
    {
        ApiClient client = new(Url);
        ApiReply reply = await client.RedeemAsync(await CreateLinkAsync(options));
        reply.Expect(HttpStatusCode.OK);
        return client;
    }

    public ValueTask DisposeAsync() => service.DisposeAsync();
}
