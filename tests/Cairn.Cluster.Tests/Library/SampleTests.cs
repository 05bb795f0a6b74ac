using Cairn.Cluster.Tests.Harness;
using Cairn.Maps;

namespace Cairn.Cluster.Tests.Library;

/// <summary>Runs the samples for the gRPC object service, with the gRPC libraries of their languages.</summary>
public sealed class SampleTests(SharedCluster shared)
{
    [Theory]
    [InlineData(
        "python",
        "protoc -I protos --python_out=$OUT protos/cairn/*.proto && PYTHONPATH=$OUT /usr/bin/python3 docs/samples/objects.py"
    )]
    [InlineData("node", "NODE_PATH=artifacts/node/node_modules node docs/samples/objects.js")]
    public async Task A_sample_completes_its_tour(string language, string command)
    {
        await using PoolSession s = await PoolSession.CreateAsync(await shared.GetAsync(), $"sample-{language}");
        string[] others = [.. Enumerable.Range(10, 40).Select(static i => $"o{i}")];
        await Task.WhenAll(others.Select(name => s.Pool.CreateAsync(name, exclusive: true)));
        ProcessResult result = await CairnExecutable.RunAsync(
            "/bin/sh",
            [
                "-c",
                $"cd \"$0\"; until [ -e Cluster.sln ]; do cd ..; done; {command} \"$@\"",
                AppContext.BaseDirectory,
                s.Client.Config.TlsDirectory,
                "client.admin",
                "0",
                s.Client.Map.GetOsd(new OsdId(0))!.AdminAddress,
                s.Pool.PoolName,
            ],
            new Dictionary<string, string>
            {
                ["OUT"] = Directory.CreateDirectory($"{s.Cluster.DataDirectory}-{language}").FullName,
            }
        );
        Assert.Equal(
            "read: hello\ncounter: 5\nafter release: 23\nnotification: ping\nreply: pong\n"
                + $"objects: counters greeting {string.Join(' ', others)}\n",
            result.EnsureSuccess().Output
        );
        Assert.Equal("hello!"u8.ToArray(), await s.Pool.ReadAsync("greeting"));
    }
}
