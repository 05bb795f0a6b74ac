using Cairn.Admin;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

public sealed class SecretTests
{
    private static readonly byte[] Value = "correct-horse-battery-staple"u8.ToArray();

    [Fact]
    [Soak]
    public async Task A_secret_reaches_only_its_owner_and_is_restored_from_a_backup_with_the_recovery_key()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 1);
        string PathOf(string name) => Path.Combine(cluster.DataDirectory, name);
        await cluster.CairnAsync("encryption", "recovery-key", "create", PathOf("recovery.key"));
        foreach (
            (string name, string caps) in new[]
            {
                ("owner", "allow rw"),
                ("gateway", "profile gateway user=client.owner"),
            }
        )
        {
            await cluster.CairnAsync("auth", "add", $"client.{name}", "mon", caps);
            await cluster.CairnAsync("auth", "issue", $"client.{name}");
        }

        await using CairnAdmin owner = new(CairnClientOptions.FromFile(cluster.ConfPath, "client.owner"));
        await owner.Secrets.PutAsync("s3/key", Value);
        ErrorAssert.Printed(ErrorCode.NotFound, (await cluster.TryCairnAsync("secret", "get", "s3/key")).Error);
        ErrorAssert.Printed(
            ErrorCode.PermissionDenied,
            (await cluster.TryCairnAsync("--id", "gateway", "--as", "client.owner", "secret", "get", "s3/key")).Error
        );

        await cluster.CairnAsync("mon", "backup", PathOf("backup"));
        (await CairnExecutable.RunAsync("/usr/bin/mkfifo", [PathOf("pipe")])).EnsureSuccess();
        ErrorAssert.Printed(
            ErrorCode.InvalidArgument,
            (await cluster.TryCairnAsync("mon", "backup", PathOf("pipe"))).Error
        );
        await cluster.CairnAsync("support-bundle", PathOf("bundle.tar.gz"));
        await CairnExecutable.RunAsync("/bin/gunzip", [PathOf("bundle.tar.gz")]);
        Assert.All([PathOf("backup"), PathOf("bundle.tar"), .. Directory.GetFiles(PathOf("log"))], static file =>
            Assert.Equal(-1, File.ReadAllBytes(file).AsSpan().IndexOf(Value))
        );

        await cluster.DevAsync("kill", "mon.a");
        Directory.Delete(PathOf("mon.a"), recursive: true);
        ProcessResult rebuilt = await CairnExecutable.RunAsync(
            "cairn-mon",
            ["rebuild", "--id", "a", "--conf", cluster.ConfPath]
        );
        Assert.Contains("client.owner", rebuilt.Error, StringComparison.Ordinal);
        string[] restore = ["restore", PathOf("backup"), "--id", "a", "--conf", cluster.ConfPath];
        ErrorAssert.Printed(
            ErrorCode.RecoveryKeyRequired,
            (await CairnExecutable.RunAsync("cairn-mon", restore)).Error
        );
        (
            await CairnExecutable.RunAsync("cairn-mon", [.. restore, "--recovery-key", PathOf("recovery.key")])
        ).EnsureSuccess();
        await cluster.DevAsync("start", "mon.a");
        Assert.Equal(Value, await owner.Secrets.GetAsync("s3/key"));
    }

    [Fact]
    [Soak]
    public async Task A_recovery_key_is_written_only_to_a_new_file_and_never_replaced_by_an_old_one()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 1);
        string[] create = ["encryption", "recovery-key", "create"];
        string exposed = Path.Combine(cluster.DataDirectory, "exposed");
        await cluster.CairnAsync([.. create, exposed]);
        await cluster.CairnAsync([.. create, "--replace", exposed + ".new"]);

        ErrorAssert.Printed(
            ErrorCode.AlreadyExists,
            (await cluster.TryCairnAsync([.. create, "--replace", exposed])).Error
        );
        ErrorAssert.Printed(ErrorCode.InvalidArgument, (await cluster.TryCairnAsync([.. create, "/dev/null"])).Error);
    }

    [Fact]
    [Soak]
    public async Task Revoking_a_host_locks_out_its_OSD_but_never_the_quorum()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 2);
        string[] revoke = ["host", "revoke", "--yes-i-really-mean-it"];
        await using CairnAdmin admin = new(CairnClientOptions.FromFile(cluster.ConfPath, "client.admin"));
        string host = (await admin.Hosts.ListAsync()).Single(static h => h.Osds.Contains(1)).Host;

        Assert.Contains("quorum", (await cluster.TryCairnAsync([.. revoke, "a"])).Error, StringComparison.Ordinal);
        Assert.Contains("osd.1;", await cluster.CairnAsync([.. revoke, host]), StringComparison.Ordinal);
        await cluster.CairnAsync("wait", "osd", "1", "down");
    }
}
