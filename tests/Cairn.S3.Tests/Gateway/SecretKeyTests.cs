using System.Net;
using Amazon.Runtime;
using Amazon.S3;
using Cairn.Admin;
using Cairn.Admin.S3;
using Cairn.Buckets.Catalog;
using Cairn.Client;
using Cairn.Common;
using Cairn.Control;
using Cairn.Maps.Auth;
using Google.Protobuf;

namespace Cairn.S3.Tests.Gateway;

/// <summary>Tests that secret keys are sealed, who can use their key, and what happens without the monitors.</summary>
public sealed class SecretKeyTests : IAsyncLifetime
{
    private InProcessCluster _cluster = null!;
    private CairnAdmin _admin = null!;
    private S3Credentials _alice = null!;

    public async ValueTask InitializeAsync()
    {
        _cluster = await InProcessCluster.StartAsync();
        _admin = Connect("client.admin");
        await _cluster.CreatePoolAsync("s3");
        await SetUpAsRelease01Async();
        _alice = await _admin.S3.CreateUserAsync("alice");
    }

    public async ValueTask DisposeAsync()
    {
        await _admin.DisposeAsync();
        await _cluster.DisposeAsync();
    }

    [Fact]
    public async Task The_pool_has_no_secret_even_of_release_01_and_a_gateway_needs_no_quorum_to_authenticate()
    {
        S3Credentials old = new("alice", "OLDKEY", "a-secret-of-release-0.1");
        AccessKeyRecord oldRecord = new() { User = old.User, PlainSecret = old.SecretKey };
        await using CairnClient client = await _cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(client, new BucketOptions(), default);
        await WriteKeyAsync(store, old.AccessKey, oldRecord);
        Assert.Contains(old.SecretKey, await _cluster.DumpPoolAsync("s3"), StringComparison.Ordinal);

        // The key belongs to the service, so a new client of the same name gets it too.
        await _cluster.CairnAsync("auth", "rm", "client.s3", "--yes-i-really-mean-it");
        await AddGatewayClientAsync();
        await using InProcessGateway gateway = new(_cluster, 7480);
        await gateway.StartAsync();
        await Hang.UntilAsync(() => _cluster.DumpPoolAsync("s3"), dump => !dump.Contains(old.SecretKey));
        Assert.DoesNotContain(_alice.SecretKey, await _cluster.DumpPoolAsync("s3"), StringComparison.Ordinal);

        // A request that began before the conversion is not taken for one with a revoked key.
        S3CatalogView view = await store.Catalog.GetViewAsync();
        AccessKeyCredential credential = new(old.AccessKey, oldRecord, Caller.ForUser(old.User));
        await credential.RequireValidAsync(view, default);

        // The advice for an altered record contains nothing that a shell would run.
        Assert.DoesNotContain("$(", AccessKeySecrets.FormatRemedy("$(a)", "$(b)"), StringComparison.Ordinal);

        // A sealed secret is useless in another record.
        AccessKeyRecord sealedRecord = (await view.FindKeyAsync(_alice.AccessKey, default))!;
        await WriteKeyAsync(store, "COPY", sealedRecord);

        // Once the conversion is complete, a plain secret can only be from a client that lacks the service key.
        await Hang.UntilAsync(IsAdoptedAsync);
        S3Credentials planted = old with { AccessKey = "PLANTED" };
        await WriteKeyAsync(store, planted.AccessKey, oldRecord);
        Assert.Contains(await _admin.Encryption.CheckSecretsAsync(), static record => record.Name == "PLANTED");
        await Hang.UntilAsync(() => SendAsync(gateway, planted), static status => status == HttpStatusCode.Forbidden);

        await _cluster.StopMonitorAsync();
        Assert.Equal(HttpStatusCode.OK, await SendAsync(gateway, _alice));
        Assert.Equal(HttpStatusCode.OK, await SendAsync(gateway, old));
        Assert.Equal(HttpStatusCode.Forbidden, await SendAsync(gateway, _alice with { AccessKey = "UNKNOWN" }));
        Assert.Equal(HttpStatusCode.InternalServerError, await SendAsync(gateway, _alice with { AccessKey = "COPY" }));
        await _cluster.StartMonitorAsync();

        async Task<bool> IsAdoptedAsync()
        {
            await client.RefreshMapAsync();
            return store.Catalog.IsAdopted;
        }
    }

    [Fact]
    public async Task Access_to_all_pools_gives_the_key_neither_directly_nor_in_a_monitor_backup()
    {
        await AddClientAsync("client.app", "allow rw", "allow rw");
        await AddClientAsync("client.gw", "profile gateway user=client.web-*", "");
        await AddClientAsync(
            "client.console",
            "profile gateway user=client.web-*, profile gateway-admin user=client.web-*",
            ""
        );
        await _cluster.CairnAsync("auth", "add", "client.web-s3", "mon", "profile viewer", "osd", "allow rw pool=s3");
        await _cluster.CairnAsync("auth", "add", "client.web-all", "mon", "profile viewer", "osd", "allow rw");
        string[] create = ["s3", "key", "create", "alice"];

        await _cluster.CairnAsync([.. create, "--id", "console", "--as", "client.web-s3"]);
        CliResult refusedGateway = await _cluster.TryCairnAsync([.. create, "--id", "gw", "--as", "client.web-s3"]);
        ErrorAssert.Printed(ErrorCode.PermissionDenied, refusedGateway.Error, "profile gateway-admin");
        CliResult refusedUser = await _cluster.TryCairnAsync([.. create, "--id", "console", "--as", "client.web-all"]);
        ErrorAssert.Printed(ErrorCode.PermissionDenied, refusedUser.Error, "allow rw pool=s3");
        ErrorAssert.Printed(
            ErrorCode.PermissionDenied,
            (await _cluster.TryCairnAsync([.. create, "--id", "app"])).Error
        );

        string backup = Path.Combine(_cluster.DataDirectory, "backup");
        CliResult backedUp = await _cluster.TryCairnAsync("mon", "backup", backup, "--id", "app");
        Assert.Equal(1, backedUp.ExitCode);
        Assert.Contains("service.s3", backedUp.Error, StringComparison.Ordinal);
        await Assert.ThrowsAsync<InvalidOperationException>(() => _cluster.RecoverMonitorAsync("restore", backup));
    }

    [Fact]
    public async Task A_backup_covers_later_keys_and_after_a_rebuild_each_lost_secret_is_named_and_can_be_replaced()
    {
        await _admin.S3.SetUpAsync(dataPool: "s3");
        string backup = Path.Combine(_cluster.DataDirectory, "backup");
        await _cluster.CairnAsync("mon", "backup", backup);
        S3Credentials later = await _admin.S3.AddKeyAsync("alice");
        await _cluster.RecoverMonitorAsync("restore", backup);
        Assert.Empty(await _admin.Encryption.CheckSecretsAsync());

        await _cluster.RecoverMonitorAsync("rebuild", "--allow-lost-secrets");
        CliResult check = await _cluster.TryCairnAsync("secret", "check");
        Assert.Equal(1, check.ExitCode);
        Assert.Contains($"cairn s3 key rm alice {later.AccessKey}", check.Output, StringComparison.Ordinal);
        Assert.True(await IsLossReportedAsync());

        await using InProcessGateway gateway = new(_cluster, 7480);
        await gateway.StartAsync();
        Assert.Equal(HttpStatusCode.InternalServerError, await SendAsync(gateway, _alice));
        await AssertLostKeyIsRequestedOnceAsync();

        await _admin.S3.RemoveKeyAsync("alice", later.AccessKey);
        await _admin.S3.RemoveKeyAsync("alice", _alice.AccessKey);
        await _admin.S3.AddKeyAsync("alice", (_alice.AccessKey, _alice.SecretKey));
        Assert.Equal("[]", (await _cluster.CairnAsync("secret", "check", "--format", "json")).Trim());
        Assert.Equal(HttpStatusCode.OK, await SendAsync(gateway, _alice));
        Assert.False(await IsLossReportedAsync());
    }

    [Fact]
    public async Task A_missing_pool_is_not_taken_for_one_without_secrets()
    {
        await _cluster.CairnAsync("pool", "rename", "s3", "other", "--yes-i-really-mean-it");

        CliResult check = await _cluster.TryCairnAsync("secret", "check");
        ErrorAssert.Printed(ErrorCode.PoolNotFound, check.Error, "cairn pool rename NAME s3");
    }

    private static Task WriteKeyAsync(BucketStore store, string id, AccessKeyRecord key) =>
        store.Pool.SetOmapAsync("catalog", [new(S3Catalog.Keys + id, key.ToByteArray())]);

    private static async Task<HttpStatusCode> SendAsync(InProcessGateway gateway, S3Credentials key)
    {
        using AmazonS3Client client = gateway.Connect(new BasicAWSCredentials(key.AccessKey, key.SecretKey));
        try
        {
            return (await client.ListBucketsAsync()).HttpStatusCode;
        }
        catch (AmazonS3Exception e)
        {
            return e.StatusCode;
        }
    }

    /// <summary>Checks that requests for a lost secret cannot load the monitors.</summary>
    private async Task AssertLostKeyIsRequestedOnceAsync()
    {
        int connections = 0;
        ServiceKeyring keyring = new(ServiceKeyOwner.S3, ConnectAndCount, new StoppedClock());
        for (int i = 0; i < 3; i++)
        {
            Assert.Null(await keyring.TryUnsealAsync(new byte[100], "context"));
        }

        Assert.Equal(1, connections);

        ServiceClient ConnectAndCount()
        {
            connections++;
            return new ServiceClient(CairnClientOptions.FromFile(_cluster.ConfPath, "client.s3"));
        }
    }

    private async Task<bool> IsLossReportedAsync()
    {
        CliResult health = await _cluster.TryCairnAsync("health", "detail");
        return health.Output.Contains("SERVICE_KEY_LOST", StringComparison.Ordinal);
    }

    /// <summary>Creates the catalog and the client. The setup of this release would also adopt the catalog.</summary>
    private async Task SetUpAsRelease01Async()
    {
        await using CairnClient client = await _cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("s3");
        S3Catalog catalog = new BucketStore(client, pool, new BucketOptions()).Catalog;
        await catalog.InitializeAsync(default);
        await catalog.ConfigureAsync(settings => settings.DataPool = pool.PoolId, default);
        await AddGatewayClientAsync();
    }

    private Task AddGatewayClientAsync() => AddClientAsync("client.s3", "allow rx", "allow rw pool=s3");

    private CairnAdmin Connect(string client) => new(CairnClientOptions.FromFile(_cluster.ConfPath, client));

    private async Task AddClientAsync(string client, string mon, string osd)
    {
        await _cluster.CairnAsync("auth", "add", client, "mon", mon, "osd", osd);
        await _cluster.CairnAsync("auth", "issue", client);
    }

    private sealed class StoppedClock : TimeProvider
    {
        public override long GetTimestamp() => 0;
    }
}
