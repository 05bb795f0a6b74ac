using System.Security.Cryptography;
using Cairn.Admin;
using Cairn.Admin.Volumes;
using Cairn.Backups.Archives;
using Cairn.Backups.Recovery;
using Cairn.BackupService;
using Cairn.Buckets;
using Cairn.Buckets.Records;
using Cairn.Client;
using Cairn.Control;
using Cairn.Maps.Auth;
using Cairn.Transfer;

namespace Cairn.Backups.Tests;

/// <summary>Tests policies for buckets, and the recovery of S3 into another cluster.</summary>
public sealed class BucketRecoveryTests
{
    private const string MasterKeyName = "sse-s3/test";

    private static readonly byte[] MasterKey = RandomNumberGenerator.GetBytes(32);

    [Fact]
    public async Task Buckets_come_back_with_their_users_and_keys_and_continue_their_chains()
    {
        await using InProcessCluster lost = await InProcessCluster.StartAsync();
        await using InProcessCluster fresh = await InProcessCluster.StartAsync();
        await using CairnClient client = await lost.ConnectAsync();
        string target = Directory.CreateDirectory($"{lost.DataDirectory}/target").FullName;
        string keyFile = $"{lost.DataDirectory}/key";
        await File.WriteAllTextAsync(keyFile, new string('k', 64));

        TestBucket photos = await CreatePhotosAsync(lost, client);
        TestBucket scratch = await TestBucket.CreateAsync(client, "scratch", Versioning.Unversioned);
        await CreateIdentitiesAsync(lost);
        await lost.CairnAsync("backup", "target", "add", "local", target, "--key-file", keyFile);
        await lost.CairnAsync("backup", "policy", "add", "all", "local", "yearly=1", "--from", "s3://");
        await lost.CairnAsync("backup", "setup");
        await RunServiceAsync(lost, ["backup", "status"], static status => status.Split(" ok\n").Length == 3);

        string[] recover = ["backup", "recover", target, "--key-file", keyFile, "--trust-target"];
        await scratch.Bucket.RemoveAsync();
        await RunServiceAsync(lost, [.. recover, "--dry-run"], static plan =>
            plan.Contains("it had been removed", StringComparison.Ordinal)
        );

        // Without a recovery key, the monitors refuse to store the key for SSE-S3.
        CliResult refused = await fresh.TryCairnAsync([.. recover, "--only", "s3://photos"]);
        ErrorAssert.Mentions(refused.Output, "failed: 1", "cairn encryption recovery-key create");
        await TestRecoveryKey.InstallAsync(fresh);
        await fresh.CairnAsync(recover);
        Assert.DoesNotContain("planned", await fresh.CairnAsync([.. recover, "--dry-run"]));

        await using CairnClient freshClient = await fresh.ConnectAsync();
        TestBucket restored = await TestBucket.OpenAsync(freshClient, "photos");
        Assert.Equal(await photos.DescribeAsync(), await restored.DescribeAsync());
        Assert.Equal(await lost.CairnAsync("s3", "user", "ls"), await fresh.CairnAsync("s3", "user", "ls"));
        Assert.Equal(await lost.CairnAsync("s3", "review"), await fresh.CairnAsync("s3", "review"));
        Assert.Equal(await lost.CairnAsync("backup", "policy", "ls"), await fresh.CairnAsync("backup", "policy", "ls"));
        await fresh.CairnAsync("secret", "check");
        await fresh.CairnAsync("s3", "setup");
        await using ServiceClient gateway = Connect(fresh, ClientCaps.S3Gateway);
        Assert.Equal(MasterKey, await gateway.Secrets.GetAsync(MasterKeyName));

        await restored.PutAsync("new", 100);
        ErrorAssert.Mentions(
            await fresh.CairnAsync("backup", "create", "local", "s3://photos"),
            "incremental",
            "read 100 B"
        );

        // A tampered backup could have planted this value, with which the objects of a genuine one are unreadable.
        await gateway.Secrets.PutAsync(MasterKeyName, new byte[MasterKey.Length]);
        string id = restored.Bucket.Record.Restored.Backup;
        CliResult conflicting = await fresh.TryCairnAsync("backup", "restore", "local", id, "--bucket", "second");
        ErrorAssert.Mentions(conflicting.Error, "another value", MasterKeyName);
        await gateway.Secrets.PutAsync(MasterKeyName, MasterKey);

        // The author of the target knows this key, so it must not become the key of new objects.
        await gateway.Secrets.RemoveAsync(MasterKeyName);
        await restored.Store.Catalog.ConfigureAsync(static settings => settings.MasterKey = MasterKeyName, default);
        await fresh.CairnAsync("backup", "restore", "local", id, "--bucket", "third");
        Assert.Equal(MasterKey, await gateway.Secrets.GetAsync(MasterKeyName));
        Assert.Empty((await restored.Store.Catalog.ConfigureAsync(static _ => { }, default)).MasterKey);

        await AssertThatRemovalsAreNotUndoneAsync(fresh, restored.Store, recover);
        await AssertThatALockoutEndsAPlanAsync(target, keyFile);
    }

    [Fact]
    public async Task A_bucket_that_is_restored_elsewhere_does_not_take_the_place_of_its_original()
    {
        await using InProcessCluster production = await InProcessCluster.StartAsync();
        await using InProcessCluster spare = await InProcessCluster.StartAsync();
        await using CairnClient client = await production.ConnectAsync();
        string target = Directory.CreateDirectory($"{production.DataDirectory}/target").FullName;
        await BucketFixture.SetUpS3Async(production);
        await production.CreatePoolAsync(BackupCatalog.PoolName);
        TestBucket photos = await TestBucket.CreateAsync(client, "photos", Versioning.Unversioned);
        await production.CairnAsync("s3", "policy", "attach", "IAMFullAccess", "user/alice");
        await production.CairnAsync("backup", "target", "add", "local", target);
        string first = GetId(await production.CairnAsync("backup", "create", "local", "s3://photos"));

        await spare.CreatePoolAsync("spare-data");
        await spare.CreatePoolAsync(BucketStore.Name);
        await spare.CairnAsync("s3", "setup", "--data-pool", "spare-data");
        string capabilities = await spare.CairnAsync("auth", "get", ClientCaps.S3Gateway);

        await spare.CairnAsync("backup", "recover", target, "--drill");
        Assert.Equal(capabilities, await spare.CairnAsync("auth", "get", ClientCaps.S3Gateway));

        // The author of the target has chosen this user's rights.
        ErrorAssert.Mentions(await spare.CairnAsync("s3", "user", "ls"), "suspended");

        string repeated = await spare.CairnAsync("backup", "recover", target, "--drill");
        await photos.PutAsync("new", 100);
        await production.CairnAsync("backup", "create", "local", "s3://photos");
        CliResult afterDrill = await spare.TryCairnAsync("backup", "recover", target, "--dry-run");

        Assert.DoesNotContain("restored", repeated);
        ErrorAssert.Mentions(afterDrill.Output, "failed: 1", "another bucket has this name");

        ErrorAssert.Mentions(await spare.CairnAsync("s3", "review"), "photos");

        await using CairnClient spareClient = await spare.ConnectAsync();
        await (await TestBucket.OpenAsync(spareClient, "photos")).Bucket.RemoveAsync();
        await spare.CairnAsync("backup", "restore", target, first, "--bucket", "photos");
        ErrorAssert.Mentions(await spare.CairnAsync("s3", "review"), "photos");
        TestBucket copy = await TestBucket.OpenAsync(spareClient, "photos");

        Assert.Equal(first, copy.Bucket.Record.Restored.Backup);
        Assert.NotEqual(BackupChain.GetChainId(first), BucketPath.GetChainId(copy.Bucket.Record));
    }

    [Fact]
    public async Task An_unencrypted_target_and_its_service_get_no_secrets_and_a_full_cluster_is_backed_up()
    {
        await using InProcessCluster cluster = await InProcessCluster.StartAsync();
        await using CairnClient client = await cluster.ConnectAsync();
        string target = Directory.CreateDirectory($"{cluster.DataDirectory}/target").FullName;
        TestBucket photos = await CreatePhotosAsync(cluster, client);
        await cluster.CairnAsync("backup", "target", "add", "local", target);

        string[] add = ["backup", "policy", "add", "all", "local", "yearly=1", "--from", "s3://photos"];
        CliResult grouped = await cluster.TryCairnAsync([.. add, "--group"]);
        CliResult added = await cluster.TryCairnAsync(add);
        await cluster.CairnAsync("backup", "setup");
        await RunServiceAsync(cluster, ["backup", "status"], static status =>
            status.Contains(" ok\n", StringComparison.Ordinal)
        );
        await RunServiceAsync(cluster, ["backup", "recover", target, "--dry-run"], static plan =>
            plan.Contains("alice", StringComparison.Ordinal)
        );

        Assert.Contains("cannot have a group", grouped.Error);
        ErrorAssert.Mentions(added.Error, "is not encrypted", "object_prefix=index.");
        foreach (string entity in new[] { ClientCaps.BackupService, ClientCaps.S3Gateway })
        {
            ServiceKeyring keyring = new(ServiceKeyOwner.S3, () => Connect(cluster, entity), TimeProvider.System);
            await Assert.ThrowsAsync<AdminException>(() => keyring.GetMasterKeysAsync());
        }

        await photos.PutAsync("new", 100);
        await cluster.CairnAsync("osd", "set", "full");
        await Hang.UntilAsync(async () =>
            await Record.ExceptionAsync(() => photos.PutAsync($"{Guid.NewGuid()}", 1)) is NoSpaceException
        );
        string created = await cluster.CairnAsync("backup", "create", "local", "s3://photos");
        await cluster.CairnAsync("osd", "unset", "full");
        await cluster.WaitForCleanAsync();

        string id = GetId(created);
        CliResult asFile = await cluster.TryCairnAsync("backup", "restore", "local", id, "--file", $"{target}/image");
        await cluster.CairnAsync("backup", "restore", "local", id, "--bucket", "copy");
        Assert.Contains("restore it with --bucket", asFile.Error);
        ErrorAssert.Mentions(await cluster.CairnAsync("s3", "review"), "copy");
        Assert.Equal(await photos.DescribeAsync(), await (await TestBucket.OpenAsync(client, "copy")).DescribeAsync());

        await using (ServiceClient gateway = Connect(cluster, ClientCaps.S3Gateway))
        {
            await gateway.Secrets.RemoveAsync(MasterKeyName);
        }

        CliResult withoutKey = await cluster.TryCairnAsync("backup", "restore", "local", id, "--bucket", "unreadable");
        Assert.Contains("CANNOT BE READ", withoutKey.Error);

        // The backup may have a policy that a thief set before the lockout.
        await cluster.CairnAsync("s3", "revoke", "--yes-i-really-mean-it");
        await cluster.CairnAsync("backup", "restore", "local", id, "--bucket", "unreviewed");
        await using CairnClient reviewer = await cluster.ConnectAsync();
        TestBucket unreviewed = await TestBucket.OpenAsync(reviewer, "unreviewed");
        Assert.True(unreviewed.Store.Catalog.IsSuspended(unreviewed.Bucket.Record));
    }

    private static async Task CreateIdentitiesAsync(InProcessCluster cluster)
    {
        string[] commands =
        [
            """policy create deny --document {"Statement":{"Effect":"Deny","Action":"s3:PutObject","Resource":"*"}}""",
            "group create staff --attach deny",
            "group add-user staff alice",
            "user create bob",
            "key create alice --bucket photos --read-only --expires 30d",
            "provider add https://id.example.com --audience cairn",
            "role create ci --trust-provider id.example.com --subject job --attach deny",
        ];
        foreach (string command in commands)
        {
            await cluster.CairnAsync(["s3", .. command.Split(' ')]);
        }
    }

    /// <summary>Removes every credential that a recovery has restored, and then repeats the recovery.</summary>
    private static async Task AssertThatRemovalsAreNotUndoneAsync(
        InProcessCluster cluster,
        BucketStore store,
        string[] recover
    )
    {
        await cluster.CairnAsync("s3", "role", "rm", "ci");
        await cluster.CairnAsync("s3", "provider", "rm", "id.example.com");
        await store.Users.RemoveAsync("bob", default);
        foreach ((string id, AccessKeyRecord key) in await store.Catalog.ListKeysAsync(default).ToListAsync())
        {
            await cluster.CairnAsync("s3", "key", "rm", key.User, id);
        }

        // The second run finds the user that the first has restored.
        await cluster.CairnAsync(recover);
        await cluster.CairnAsync(recover);

        Assert.Contains("bob", await cluster.CairnAsync("s3", "user", "ls"));
        Assert.Empty(await store.Catalog.ListKeysAsync(default).ToListAsync());
        Assert.Empty(await store.Identities.Providers.ListAsync(after: "", default).ToListAsync());
        Assert.Empty(await store.Identities.Roles.ListAsync(after: "", default).ToListAsync());
    }

    private static async Task AssertThatALockoutEndsAPlanAsync(string target, string keyFile)
    {
        await using InProcessCluster cluster = await InProcessCluster.StartAsync();
        await BucketFixture.SetUpS3Async(cluster);
        await using CairnAdmin admin = new(CairnClientOptions.FromFile(cluster.ConfPath, "client.admin"));
        BackupLocation location = new(target) { Key = await File.ReadAllBytesAsync(keyFile) };
        using ClusterRecovery recovery = await admin.Backups.PlanRecoveryAsync(location, new() { TrustsTarget = true });

        await cluster.CairnAsync("s3", "revoke", "--yes-i-really-mean-it");
        IReadOnlyList<RecoveryStep> steps = await recovery.RunAsync(new TransferCounter(), default);

        RecoveryStep provider = Assert.Single(steps, static step => step.Kind == RecoveryKind.Provider);
        ErrorAssert.Mentions(provider.Note, "locked out");
        await using CairnClient client = await cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(client, new(), default);
        Assert.Empty(await store.Catalog.ListKeysAsync(default).ToListAsync());
    }

    /// <summary>Returns the ID in the output of 'cairn backup create'.</summary>
    private static string GetId(string created) => created.Split(':')[0].Split(' ')[^1];

    private static ServiceClient Connect(InProcessCluster cluster, string entity) =>
        new(CairnClientOptions.FromFile(cluster.ConfPath, entity));

    /// <summary>
    /// Creates a bucket with several versions. One needs two packs, and one is compressed and needs a key for SSE-S3.
    /// </summary>
    private static async Task<TestBucket> CreatePhotosAsync(InProcessCluster cluster, CairnClient client)
    {
        await BucketFixture.SetUpS3Async(cluster);
        await cluster.CreatePoolAsync(BackupCatalog.PoolName);
        await TestRecoveryKey.InstallAsync(cluster);
        await using ServiceClient gateway = Connect(cluster, ClientCaps.S3Gateway);
        await gateway.Secrets.PutAsync(MasterKeyName, MasterKey);

        TestBucket photos = await TestBucket.CreateAsync(client, "photos", Versioning.Enabled, isCompressed: true);
        await photos.PutAsync("cat", 4_200_000);
        await photos.PutAsync("cat", 10);
        await photos.DeleteAsync("cat");
        Payload secret = new(new MemoryStream(new byte[9000]), 9000, MasterKey);
        await photos.PutAsync("secret", secret, new EncryptionRecord { MasterKey = MasterKeyName });
        return photos;
    }

    /// <summary>Runs the backup service until the output of a command meets a condition.</summary>
    private static async Task RunServiceAsync(InProcessCluster cluster, string[] command, Func<string, bool> isDone)
    {
        await using InProcessService service = InProcessService.Start(
            BackupCommandLine.Build(),
            "--conf",
            cluster.ConfPath
        );
        await Hang.UntilAsync(
            () => cluster.CairnAsync(command),
            output =>
            {
                Assert.DoesNotContain("failed", output);
                return isDone(output);
            }
        );
    }
}
