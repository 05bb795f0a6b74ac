using System.Text.Json.Nodes;
using Cairn.Cluster.Tests.Backups;
using Cairn.Cluster.Tests.Harness;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests.Volumes;

[Collection(nameof(BackupFixture))]
public sealed class VolumeTopTests(BackupFixture fixture)
{
    [Fact]
    public async Task Top_shows_the_size_and_the_direction_of_a_volumes_operations()
    {
        await fixture.Pool.CreateAsync("busy", 1 << 20);
        await using Volume volume = await fixture.Pool.OpenAsync("busy");
        await Hang.UntilAsync(async () =>
        {
            await volume.WriteAsync(0, new byte[8192]);
            await volume.ReadAsync(0, new byte[512]);
            JsonNode? row = JsonNode.Parse(await fixture.Cluster.CairnAsync("top", "--rows", "1", "--format", "json"))!["volumes"]!
                .AsArray().FirstOrDefault();
            double GetSize(string kind) => Math.Round((double)row![kind]!["bytes_per_second"]! / (double)row![kind]!["ops_per_second"]!);
            return $"{row?["name"]}" == "vms/busy" && (GetSize("reads"), GetSize("writes")) == (512, 8192);
        });
    }
}
