using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Objects.Operations;

namespace Cairn.Cluster.Tests;

/// <summary>
/// Tests client capabilities with real processes: monitors and OSDs enforce them, and removing one takes effect on
/// connected clients.
/// </summary>
public sealed class AuthTests(SharedCluster shared)
{
    private static readonly string[] AsBackup = ["--id", "backup"];

    [Fact]
    public async Task A_client_can_read_and_write_only_where_its_capabilities_allow()
    {
        TestCluster cluster = await shared.GetAsync();
        await cluster.CreatePoolAsync("backups", pgs: 8);
        await cluster.CreatePoolAsync("private", pgs: 8);
        string file = Path.Combine(cluster.DataDirectory, "file");
        await File.WriteAllTextAsync(file, "data");
        await cluster.CairnAsync("put", "-p", "private", file, "secret");
        await cluster.CairnAsync("auth", "issue", "client.backup");
        ErrorAssert.Printed(
            ErrorCode.PermissionDenied,
            await GetErrorAsync(cluster, "put", "-p", "backups", file),
            "client.backup",
            "'allow r'"
        );

        await cluster.CairnAsync("auth", "add", "client.backup", "mon", "allow r", "osd", "allow rw pool=backups");
        Assert.Matches(
            @"^client\.backup\n\tcaps: \[mon] allow r\n\tcaps: \[osd] allow rw pool=backups\n\tcertificate [0-9a-f]{16}: valid, .*$",
            (await cluster.CairnAsync("auth", "get", "client.backup")).Trim()
        );
        await cluster.CairnAsync(["put", "-p", "backups", file, "copy", .. AsBackup]);
        Assert.Equal("copy", (await cluster.CairnAsync(["ls", "-p", "backups", .. AsBackup])).Trim());
        ErrorAssert.Printed(
            ErrorCode.PermissionDenied,
            await GetErrorAsync(cluster, "get", "-p", "private", "secret", "-"),
            "client.backup"
        );
        ErrorAssert.Printed(
            ErrorCode.PermissionDenied,
            await GetErrorAsync(cluster, "ls", "-p", "private"),
            "client.backup"
        );
        ErrorAssert.Printed(
            ErrorCode.PermissionDenied,
            await GetErrorAsync(cluster, "put", "-p", "private", file),
            "private"
        );
        ErrorAssert.Printed(ErrorCode.PermissionDenied, await GetErrorAsync(cluster, "osd", "out", "0"), "'allow rw'");
        ErrorAssert.Printed(ErrorCode.PermissionDenied, await GetErrorAsync(cluster, "scrub", "backups"), "'allow *'");

        await using CairnClient connected = await CairnClient.ConnectAsync(
            CairnClientOptions.FromFile(cluster.ConfPath, "client.backup")
        );
        PoolContext pool = await connected.OpenPoolAsync("backups");
        await pool.WriteFullAsync("more", "data"u8.ToArray());
        await cluster.CairnAsync("auth", "caps", "client.backup", "mon", "allow r", "osd", "allow r pool=backups");
        OsdMap seen = connected.Map;
        while (ClientCaps.Get(seen, "client.backup").Osd != "allow r pool=backups")
        {
            seen = await connected.WaitForMapAsync(seen.Epoch.Next);
        }

        CairnException denied = await Assert.ThrowsAsync<CairnException>(() =>
            pool.WriteFullAsync("more", "other"u8.ToArray())
        );
        Assert.Equal(CairnStatus.PermissionDenied, denied.Status);
        Assert.Equal("data"u8.ToArray(), await pool.ReadAsync("more"));

        await cluster.CairnAsync("osd", "blocklist", "add", "client.backup", "--ttl", "10m");
        Assert.Contains(
            "client.backup until",
            await cluster.CairnAsync("osd", "blocklist", "ls"),
            StringComparison.Ordinal
        );
        ErrorAssert.Printed(ErrorCode.Blocklisted, await GetErrorAsync(cluster, "get", "-p", "backups", "copy", "-"));
        await cluster.CairnAsync("osd", "blocklist", "rm", "client.backup");
        Assert.Equal("data", await cluster.CairnAsync(["get", "-p", "backups", "copy", "-", .. AsBackup]));
    }

    private static async Task<string> GetErrorAsync(TestCluster cluster, params string[] arguments)
    {
        ProcessResult run = await cluster.TryCairnAsync([.. arguments, .. AsBackup]);
        Assert.Equal(1, run.ExitCode);
        return run.Error.Trim();
    }
}
