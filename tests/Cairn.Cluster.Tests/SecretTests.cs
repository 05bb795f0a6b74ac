using Cairn.Admin;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

public sealed class SecretTests
{
    private static readonly byte[] Value = "correct-horse-battery-staple"u8.ToArray();

    [Fact]
    public async Task A_secret_reaches_only_its_owner_and_is_restored_from_a_backup_with_the_recovery_key()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 1);
        string PathOf(string name) => Path.Combine(cluster.DataDirectory, name);
        await cluster.CairnAsync("encryption", "recovery-key", "create", PathOf("recovery.key"));
        foreach ((string name, string caps) in new[] { ("owner", "allow rw"), ("gateway", "profile gateway user=client.owner") })
        {
            await cluster.CairnAsync("auth", "add", $"client.{name}", "mon", caps);
            await cluster.CairnAsync("auth", "issue", $"client.{name}");
        }

        await using CairnAdmin owner = new(CairnClientOptions.FromFile(cluster.ConfPath, "client.owner"));
        await owner.Secrets.PutAsync("s3/key", Value);
        ErrorAssert.Printed(ErrorCode.NotFound, (await cluster.TryCairnAsync("secret", "get", "s3/key")).Error);
        ErrorAssert.Printed(
            ErrorCode.PermissionDenied,
            (await cluster.TryCairnAsync("--id", "gateway", "--as", "client.owner", "secret", "get", "s3/key")).Error);

        await cluster.CairnAsync("mon", "backup", PathOf("backup"));
        await cluster.CairnAsync("support-bundle", PathOf("bundle.tar.gz"));
        await CairnExecutable.RunAsync("/bin/gunzip", [PathOf("bundle.tar.gz")]);
        Assert.All(
            [PathOf("backup"), PathOf("bundle.tar"), .. Directory.GetFiles(PathOf("log"))],
            static file => Assert.Equal(-1, File.ReadAllBytes(file).AsSpan().IndexOf(Value)));

        await cluster.DevAsync("kill", "mon.a");
        Directory.Delete(PathOf("mon.a"), recursive: true);
        string[] restore = ["restore", PathOf("backup"), "--id", "a", "--conf", cluster.ConfPath];
        ErrorAssert.Printed(ErrorCode.RecoveryKeyRequired, (await CairnExecutable.RunAsync("cairn-mon", restore)).Error);
        (await CairnExecutable.RunAsync("cairn-mon", [.. restore, "--recovery-key", PathOf("recovery.key")])).EnsureSuccess();
        await cluster.DevAsync("start", "mon.a");
        Assert.Equal(Value, await owner.Secrets.GetAsync("s3/key"));
    }
}
