using System.Text.Json.Nodes;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Cluster.Tests.S3;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests.Volumes;

/// <summary>The volume must be the busiest one, so this uses a cluster whose tests run one at a time.</summary>
[Collection(nameof(GatewayFixture))]
public sealed class VolumeTopTests(GatewayFixture fixture)
{
    [Fact]
    public async Task Top_shows_the_size_and_the_direction_of_a_volumes_operations()
    {
        await fixture.Cluster.CreatePoolAsync("vms", pgs: 4);
        await using CairnClient client = await fixture.Cluster.ConnectAsync();
        VolumePool pool = await VolumePool.OpenAsync(client, "vms");
        await pool.CreateAsync("busy", 1 << 20);
        await using Volume volume = await pool.OpenAsync("busy");
        await Hang.UntilAsync(async () =>
        {
            await volume.WriteAsync(0, new byte[8192]);
            await volume.ReadAsync(0, new byte[512]);
            JsonNode? row = JsonNode.Parse(await fixture.Cluster.CairnAsync("top", "--rows", "1", "--format", "json"))![
                "volumes"
            ]!
                .AsArray()
                .FirstOrDefault();
            double GetSize(string kind) =>
                Math.Round((double)row![kind]!["bytes_per_second"]! / (double)row![kind]!["ops_per_second"]!);
            return $"{row?["name"]}" == "vms/busy" && (GetSize("reads"), GetSize("writes")) == (512, 8192);
        });
    }
}
