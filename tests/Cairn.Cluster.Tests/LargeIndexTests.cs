using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>Tests OSDs whose indexes outgrow their caches, and whose runs are merged meanwhile.</summary>
[Soak]
public sealed class LargeIndexTests
{
    private const int Osds = 2;
    private const int Objects = 8_000;
    private const int MorePartsMax = 80;

    [Fact]
    public async Task An_index_that_outgrows_its_memory_loses_nothing_during_compaction_and_an_OSD_crash()
    {
        // Use separate files, so that the names of the index's tables are visible.
        await using TestCluster cluster = await TestCluster.StartAsync(
            mons: 1,
            osds: Osds,
            "osd_memory_target=128MiB",
            "osd_store_separate_files=true"
        );
        await cluster.CreatePoolAsync("data", size: Osds);
        await using CairnClient client = await cluster.ConnectAsync();
        var objects = new SmallObjectSet(await client.OpenPoolAsync("data"), Objects);

        // Write in batches, each twice, so that obsolete records alternate with live ones.
        foreach (int[] batch in objects.All.Chunk(Objects / 8))
        {
            await objects.WriteAsync(batch);
            await objects.WriteAsync(batch);
        }

        Task writing = objects.WriteAsync(Shuffle(objects.All));
        await cluster.DevAsync("kill", "osd.1");
        await cluster.WaitForAsync("osd.1 down", static s => s.OsdsUp == Osds - 1);
        await cluster.DevAsync("start", "osd.1");
        await cluster.WaitForAsync("osd.1 up", static s => s.OsdsUp == Osds);
        await writing;
        await objects.RemoveAsync(objects.All.Where(static number => number % 5 == 1));
        await objects.WriteAsync(Shuffle(objects.All.Where(static number => number % 3 == 0)));

        // The faster the host, the fewer writes reach the index, because a later write replaces them before a
        // checkpoint.
        int[][] parts = [.. objects.All.Chunk(Objects / 8)];
        for (int part = 0; GetOldestTable(cluster, osd: 0) <= 2; part++)
        {
            Assert.True(part < MorePartsMax, "the index did not outgrow its memory, or was not compacted");
            await objects.WriteAsync(parts[part % parts.Length]);
        }

        await cluster.WaitForCleanAsync();

        await objects.VerifyAllAsync();
        await cluster.CairnAsync("scrub", "--deep", "data");
        await cluster.DevAsync("kill", "all");
        for (int osd = 0; osd < Osds; osd++)
        {
            ProcessResult fsck = await CairnExecutable.RunAsync(
                "cairn-osd",
                ["store", "fsck", "--id", $"{osd}", "--conf", cluster.ConfPath]
            );
            Assert.Contains("0 error(s)", fsck.EnsureSuccess().Output, StringComparison.Ordinal);
        }
    }

    /// <summary>
    /// Returns the number of the first table, or a negative number if there is none. Merges deleted the earlier ones.
    /// </summary>
    private static int GetOldestTable(TestCluster cluster, int osd) =>
        Directory
            .EnumerateFiles(Path.Combine(cluster.DataDirectory, $"osd.{osd}"), "*.run", SearchOption.AllDirectories)
            .Select(static file => Convert.ToInt32(Path.GetFileNameWithoutExtension(file), 16))
            .DefaultIfEmpty(-1)
            .Min();

    private static int[] Shuffle(IEnumerable<int> numbers)
    {
        int[] result = [.. numbers];
        new Random(1).Shuffle(result);
        return result;
    }
}
