using System.Text.Json;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Common;
using Cairn.Pg.Hosting;
using Cairn.Store.Tools;

namespace Cairn.Cluster.Tests;

/// <summary>Runs <c>cairn-osd store</c> on the store of a killed OSD.</summary>
[Soak]
public sealed class StoreToolTests
{
    [Fact]
    public async Task A_killed_OSD_leaves_a_consistent_store_that_can_be_inspected()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await cluster.CreatePoolAsync("data", pgs: 1);
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("data");
        await using var recorder = new WriteRecorder(pool);
        recorder.Start();
        await recorder.WaitForMoreAsync(300);

        ProcessResult inUse = await StoreAsync(cluster, "fsck");
        Assert.Equal(1, inUse.ExitCode);
        Assert.NotEqual("", inUse.Error);

        await cluster.DevAsync("kill", "osd.0");
        await recorder.StopAsync();
        Assert.Contains(
            "0 error(s)",
            (await StoreAsync(cluster, "fsck")).EnsureSuccess().Output,
            StringComparison.Ordinal
        );
        string pg = (await StoreAsync(cluster, "list-pgs")).EnsureSuccess().Output.Trim();
        using JsonDocument dump = JsonDocument.Parse(
            (await StoreAsync(cluster, "dump", "--pg", pg)).EnsureSuccess().Output
        );
        Assert.NotEqual(0, dump.RootElement.GetProperty("log").GetArrayLength());
        Assert.Equal(pg, dump.RootElement.GetProperty("pg").GetString());
        using JsonDocument wal = JsonDocument.Parse(
            (await StoreAsync(cluster, "dump", "--wal")).EnsureSuccess().Output
        );
        Assert.Contains(
            "is intact",
            (await StoreAsync(cluster, "repair", "--truncate-wal")).EnsureSuccess().Output,
            StringComparison.Ordinal
        );

        // The tools changed nothing: the OSD starts and still has its data.
        await cluster.DevAsync("start", "osd.0");
        await cluster.WaitForAsync("osd.0 up", static s => s.OsdsUp == 3);
        await cluster.WaitForCleanAsync();
        await recorder.VerifyAsync(pool);

        // If a stale replica started before the current one, it would peer with the emptied OSD and discard the newer
        // writes.
        await cluster.DevAsync("stop", "osd.0", "osd.1", "osd.2");
        ErrorAssert.Printed(
            ErrorCode.PgUnavailable,
            (await StoreAsync(cluster, "remove-pg", pg, "--yes-i-really-mean-it")).Error
        );

        await cluster.DevAsync("start", "osd.1", "osd.2");
        await cluster.WaitForAsync("the PG active without osd.0", static s =>
            s.OsdsUp == 2 && s.PgStates.All(static p => p.State.StartsWith("active", StringComparison.Ordinal))
        );

        // The other PGs count too, because the replica may contain their objects after a split.
        await cluster.CairnAsync("pool", "create", "inactive", "--pg-num", "1", "--min-size", "3");
        ErrorAssert.Printed(
            ErrorCode.PgUnavailable,
            (await StoreAsync(cluster, "remove-pg", pg, "--yes-i-really-mean-it")).Error
        );
        await cluster.CairnAsync("pool", "rm", "inactive", "inactive", "--yes-i-really-mean-it");

        // A removed replica is rebuilt.
        Assert.Equal(1, (await StoreAsync(cluster, "remove-pg", pg)).ExitCode);
        (await StoreAsync(cluster, "remove-pg", pg, "--yes-i-really-mean-it")).EnsureSuccess();
        Assert.Equal("", (await StoreAsync(cluster, "list-pgs")).EnsureSuccess().Output);
        await cluster.DevAsync("start", "osd.0");
        await cluster.CairnAsync("wait", "clean", "--timeout", $"{Hang.Limit.TotalSeconds}s");
        Assert.Contains(pg, await cluster.CairnAsync("pg", "dump", "--osd", "0"), StringComparison.Ordinal);
        await cluster.CairnAsync("scrub", "--deep", "osd.0");
        using JsonDocument query = JsonDocument.Parse(await cluster.CairnAsync("pg", "query", pg));
        Assert.Equal(
            [0, 0],
            query
                .RootElement.GetProperty("peers")
                .EnumerateArray()
                .Select(static p => p.GetProperty("missing").GetInt32())
        );
    }

    [Fact]
    public async Task A_PG_is_not_imported_beside_its_parent_or_children_and_an_interrupted_split_is_removed_with_the_parent()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 1);
        await cluster.CreatePoolAsync("data", size: 1, pgs: 1);
        await cluster.DevAsync("stop", "osd.0");
        string parent = Path.Combine(cluster.DataDirectory, "parent");
        string child = Path.Combine(cluster.DataDirectory, "child");
        (await StoreAsync(cluster, "export", "1.0", parent)).EnsureSuccess();
        await cluster.DevAsync("start", "osd.0");
        await cluster.CairnAsync("pool", "set", "data", "pg_num", "2");
        await cluster.WaitForAsync("the split", static s =>
            s.PgStates.Any(static p => p is { State: "active+clean", Pgs: 2 })
        );
        await cluster.DevAsync("stop", "osd.0");
        (await StoreAsync(cluster, "export", "1.1", child)).EnsureSuccess();

        await RemoveAsync("1.0");
        ErrorAssert.Printed(ErrorCode.AlreadyExists, (await StoreAsync(cluster, "import", parent)).Error);
        Assert.Equal("1.0\n1.1\n", (await StoreAsync(cluster, "list-pgs")).Output);

        // Without the check, the import leaves the same state as a crash after the child's metadata was stored.
        await using (FileStream input = File.OpenRead(parent))
        {
            string directory = Path.Combine(cluster.DataDirectory, "osd.0");
            await StoreTool.ImportPgAsync(directory, input, default, getPlaceholder: EmptiedCopy.CreateMetadata);
        }

        ErrorAssert.Printed(ErrorCode.PgNotFound, (await StoreAsync(cluster, "export", "1.1", child + "2")).Error);
        await RemoveAsync("1.0");
        Assert.Equal("1.0\n", (await StoreAsync(cluster, "list-pgs")).EnsureSuccess().Output);

        (await StoreAsync(cluster, "import", parent)).EnsureSuccess();
        ErrorAssert.Printed(ErrorCode.AlreadyExists, (await StoreAsync(cluster, "import", child)).Error);

        await RemoveAsync("1.0");
        await File.WriteAllBytesAsync(parent, (await File.ReadAllBytesAsync(parent))[..^5]);
        ErrorAssert.Printed(ErrorCode.FileCorrupt, (await StoreAsync(cluster, "import", parent)).Error);

        async Task RemoveAsync(string pg) =>
            (await StoreAsync(cluster, "remove-pg", pg, "--force", "--yes-i-really-mean-it")).EnsureSuccess();
    }

    [Fact]
    public async Task The_forced_removal_of_the_only_replica_is_listed_as_a_loss_until_its_export_is_imported()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 1);
        await cluster.CreatePoolAsync("data", size: 1, pgs: 1);
        await cluster.DevAsync("stop", "osd.0");
        string outdated = Path.Combine(cluster.DataDirectory, "outdated");
        (await StoreAsync(cluster, "export", "1.0", outdated)).EnsureSuccess();
        await cluster.DevAsync("start", "osd.0");
        await cluster.CairnAsync("volume", "create", "data/disk", "8MiB");
        await cluster.CairnAsync("put", "-p", "data", outdated, "later");
        await cluster.DevAsync("stop", "osd.0");
        string export = Path.Combine(cluster.DataDirectory, "export");
        (await StoreAsync(cluster, "export", "1.0", export)).EnsureSuccess();

        (await StoreAsync(cluster, "remove-pg", "1.0", "--force", "--yes-i-really-mean-it")).EnsureSuccess();
        await cluster.DevAsync("start", "osd.0");

        await cluster.WaitForAsync("an incomplete PG", static s => s.PgStates.Any(static p => p.State == "incomplete"));
        string losses = await cluster.CairnAsync("loss", "ls");
        Assert.Matches(@"1\.0 +data +all objects +unavailable", losses);
        Assert.Matches(@"data/disk +8(\.0)? MiB", losses);

        await cluster.DevAsync("stop", "osd.0");
        ErrorAssert.Printed(ErrorCode.AlreadyExists, (await StoreAsync(cluster, "import", outdated)).Error);
        (await StoreAsync(cluster, "import", export)).EnsureSuccess();
        await cluster.DevAsync("start", "osd.0");
        await cluster.WaitForCleanAsync();
        Assert.StartsWith("no data is missing", await cluster.CairnAsync("loss", "ls"), StringComparison.Ordinal);
    }

    private static Task<ProcessResult> StoreAsync(TestCluster cluster, params string[] arguments) =>
        CairnExecutable.RunAsync("cairn-osd", ["store", .. arguments, "--id", "0", "--conf", cluster.ConfPath]);
}
