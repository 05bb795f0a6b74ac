using System.Net;
using Amazon.Runtime;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Buckets.Catalog;
using Cairn.Client;
using Cairn.Common;
using Cairn.Control;
using Cairn.Maps.Auth;
using Google.Protobuf;

namespace Cairn.S3.Tests.Gateway;

/// <summary>Plays a thief who has the key of the gateways, before and after the lockout.</summary>
public sealed class StolenGatewayKeyTests : IAsyncLifetime
{
    private const string Secret = "the-secret-of-the-thief";

    private const string PublicPolicy = """
        {"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::photos/*"}]}
        """;

    private InProcessCluster _cluster = null!;
    private AWSCredentials _alice = null!;
    private CairnClient _thief = null!;
    private BucketStore _store = null!;

    private CairnClientOptions ThiefOptions =>
        CairnClientOptions.FromFile(_cluster.ConfPath, ClientCaps.S3Gateway) with
        {
            TlsDirectory = Path.Combine(_cluster.DataDirectory, "stolen"),
        };

    public async ValueTask InitializeAsync()
    {
        _cluster = await InProcessCluster.StartAsync();
        await _cluster.CreatePoolAsync("s3");
        await _cluster.CairnAsync("s3", "setup", "--data-pool", "s3", "--output-dir", ThiefOptions.TlsDirectory!);
        _alice = await InProcessGateway.CreateUserAsync(_cluster, "alice");

        _thief = await CairnClient.ConnectAsync(ThiefOptions);
        _store = await BucketStore.OpenAsync(_thief, new BucketOptions(), default);
    }

    public async ValueTask DisposeAsync()
    {
        await _thief.DisposeAsync();
        await _cluster.DisposeAsync();
    }

    [Fact]
    public async Task A_pool_that_only_the_catalog_names_is_not_granted()
    {
        await _cluster.CreatePoolAsync("payroll");
        PoolContext victim = await _thief.OpenPoolAsync("payroll");
        await _store.Catalog.ConfigureAsync(settings => settings.DataPool = victim.PoolId, default);
        await _store.CreateAsync(new BucketRecord { Name = "planted", Owner = "alice" }, default);

        CliResult bySettings = await _cluster.TryCairnAsync("s3", "setup");
        CliResult byBucket = await _cluster.TryCairnAsync("s3", "setup", "--data-pool", "s3");

        ErrorAssert.Printed(ErrorCode.ConfirmationRequired, bySettings.Error, "payroll");
        Assert.Contains("a bucket names 'payroll'", byBucket.Error, StringComparison.Ordinal);
        Assert.DoesNotContain(
            "payroll",
            await _cluster.CairnAsync("auth", "get", "client.s3"),
            StringComparison.Ordinal
        );
    }

    [Fact]
    public async Task After_the_lockout_neither_stolen_nor_planted_credentials_nor_public_access_work()
    {
        BucketRecord bucket = await PlantAsync();
        await PlantIdentitiesAsync();

        // A forged transfer from the owner would keep her out of her own bucket.
        bucket = await _store.Catalog.UpdateBucketAsync(
            bucket,
            static record => record.FormerOwners.Add("alice"),
            default
        );
        await _cluster.CairnAsync("s3", "revoke", "--yes-i-really-mean-it");
        await Assert.ThrowsAnyAsync<CairnException>(() => _store.Catalog.ConfigureAsync(static _ => { }, default));

        await _cluster.CairnAsync("s3", "setup");
        await using InProcessGateway gateway = new(_cluster, 7480);
        await gateway.StartAsync();
        AWSCredentials anonymous = new AnonymousAWSCredentials();
        Assert.Equal(HttpStatusCode.Forbidden, await PutAsync(gateway, anonymous));
        Assert.Null(await FindForExpiryAsync(bucket));

        CliResult check = await _cluster.TryCairnAsync("secret", "check");
        Assert.Contains("bucket photos", check.Output, StringComparison.Ordinal);
        Assert.True(await IsLockoutReportedAsync());
        string review = await _cluster.CairnAsync("s3", "review");
        ErrorAssert.Mentions(
            review,
            "owned by alice",
            "arn:aws:s3:::photos/*",
            "member alice",
            "policy IAMFullAccess",
            "role backdoor"
        );
        Assert.DoesNotContain(
            "evil.example.com",
            await _cluster.CairnAsync("s3", "provider", "ls"),
            StringComparison.Ordinal
        );
        ErrorAssert.Mentions(await _cluster.CairnAsync("s3", "group", "show", "planted"), "member alice");

        await _cluster.CairnAsync("s3", "approve", "photos", "--reset");
        await _cluster.CairnAsync("secret", "check");
        Assert.False(await IsLockoutReportedAsync());

        string newKey = await _cluster.CairnAsync("s3", "key", "create", "alice");
        string[] words = newKey.Split('=', '\n');
        Assert.Equal(HttpStatusCode.OK, await PutAsync(gateway, new BasicAWSCredentials(words[1], words[3])));
        Assert.Equal(HttpStatusCode.Forbidden, await PutAsync(gateway, anonymous));
        Assert.Equal(HttpStatusCode.Forbidden, await PutAsync(gateway, _alice));
        Assert.Equal(HttpStatusCode.Forbidden, await PutAsync(gateway, new BasicAWSCredentials("SEALED", Secret)));
        Assert.Equal(HttpStatusCode.Forbidden, await PutAsync(gateway, new BasicAWSCredentials("PLAIN", Secret)));
    }

    [Fact]
    public async Task A_forged_time_does_not_keep_a_bucket_from_being_shown()
    {
        BucketRecord bucket = await PlantAsync();
        await _store.Catalog.UpdateBucketAsync(bucket, static record => record.CreatedMs = long.MaxValue, default);

        ErrorAssert.Mentions(await _cluster.CairnAsync("s3", "buckets", "--format", "json"), "photos", "9999-12-31");
        ErrorAssert.Mentions(await _cluster.CairnAsync("s3", "bucket", "info", "photos"), "alice");
    }

    [Fact]
    public async Task An_email_address_refers_only_to_the_user_who_has_it()
    {
        await _cluster.CairnAsync("s3", "user", "create", "bob", "--email", "bob@example.com");
        PoolContext pool = await _thief.OpenPoolAsync("s3");
        ReferenceRecord planted = new() { Name = "alice" };
        await pool.SetOmapAsync("catalog", [new("email/bob@example.com", planted.ToByteArray())]);

        S3CatalogView view = await _store.Catalog.GetViewAsync();

        Assert.Null(await view.FindUserByEmailAsync("bob@example.com", default));
    }

    [Fact]
    public async Task A_lockout_that_is_killed_before_it_removes_the_access_keys_has_already_revoked_them()
    {
        await using InProcessGateway gateway = new(_cluster, 7480, "--tls-dir", ThiefOptions.TlsDirectory!);
        await gateway.StartAsync();
        using AmazonS3Client alice = gateway.Connect(_alice);
        await alice.ListBucketsAsync();

        // The gateway keeps running, and still has the old service key.
        Maps.Commands.ServiceLockOut lockOut = new()
        {
            Owner = ServiceKeyOwner.S3.Name,
            Key = ByteString.CopyFrom(new byte[ServiceKeyOwner.KeyBytes]),
            LockoutId = 1,
        };
        await using CairnClient admin = await _cluster.ConnectAsync();
        await admin.SendCommandAsync(new Maps.Commands.Command { ServiceLockOut = lockOut }.ToByteArray());

        await Hang.UntilAsync(() => PutAsync(gateway, _alice), static status => status == HttpStatusCode.Forbidden);
    }

    [Fact]
    public async Task The_lockout_leaves_a_working_catalog_if_the_thief_has_made_records_unreadable()
    {
        await PlantAsync();
        byte[] garbage = [0xff];
        string[] names = [S3Catalog.Settings, "user/bob", "key/BAD", "bucket/bad", "owned/alice/bad", "orphan/bad"];
        foreach (string name in names)
        {
            await _store.Pool.SetOmapAsync("catalog", [new(name, garbage)]);
        }

        // No transaction could write this record back.
        UserRecord oversized = new() { Name = "carol", DisplayName = new string('c', 210 << 10) };
        await _store.Pool.SetOmapAsync("catalog", [new("user/carol", oversized.ToByteArray())]);

        await _cluster.CairnAsync("s3", "revoke", "--yes-i-really-mean-it");

        await _cluster.CairnAsync("s3", "setup", "--data-pool", "s3");
        ErrorAssert.Mentions(await _cluster.CairnAsync("s3", "review"), "owned by alice");
        await _cluster.CairnAsync("s3", "approve", "photos", "--reset");
        await _cluster.CairnAsync("s3", "key", "create", "alice");
        await _cluster.CairnAsync("secret", "check");
        Assert.False(await IsLockoutReportedAsync());
    }

    [Fact]
    public async Task A_public_bucket_with_the_ID_of_a_private_one_is_not_served_again()
    {
        BucketRecord photos = await PlantAsync();
        BucketRecord payroll = await _store.CreateAsync(
            new BucketRecord { Name = "payroll", Owner = "alice" },
            default
        );
        await _store.Catalog.UpdateBucketAsync(photos, record => record.Id = payroll.Id, default);
        await _cluster.CairnAsync("s3", "revoke", "--yes-i-really-mean-it");

        ErrorAssert.Mentions(await _cluster.CairnAsync("s3", "review"), "same objects as bucket payroll");
        CliResult refused = await _cluster.TryCairnAsync("s3", "approve", "photos");
        ErrorAssert.Printed(ErrorCode.ConfirmationRequired, refused.Error, "payroll");

        await _cluster.CairnAsync("s3", "approve", "payroll", "--yes-i-really-mean-it");
        await _cluster.CairnAsync("secret", "check");
        Assert.False(await IsLockoutReportedAsync());
        Assert.Equal(["bucket/payroll"], await ListEntriesAsync(S3Catalog.Buckets));
    }

    [Fact]
    public async Task The_lockout_removes_the_records_that_would_act_on_the_objects_of_another_bucket()
    {
        BucketRecord photos = await PlantAsync();
        OrphanRecord orphan = new() { Bucket = photos };
        BucketRecord renamed = new(photos) { Id = "other" };
        BucketRecord nested = new(photos) { Name = "nested", Id = $"{photos.Id}.1" };
        await _store.Pool.SetOmapAsync(
            "catalog",
            [
                new(S3Catalog.Orphans + photos.Id, orphan.ToByteArray()),
                new(S3Catalog.Buckets + "renamed", renamed.ToByteArray()),
                new(S3Catalog.Buckets + nested.Name, nested.ToByteArray()),
            ]
        );

        await _cluster.CairnAsync("s3", "revoke", "--yes-i-really-mean-it");

        Assert.Empty(await ListEntriesAsync(S3Catalog.Orphans));
        Assert.Equal(["bucket/photos"], await ListEntriesAsync(S3Catalog.Buckets));
    }

    [Fact]
    public async Task The_lockout_discards_what_the_thief_has_planted_in_the_mirrors_and_in_the_log()
    {
        UserRecord planted = new() { Name = "mallory" };
        foreach (string mirror in CatalogMirrors.Names)
        {
            await _store.Pool.SetOmapAsync(mirror, [new(S3Catalog.Users + planted.Name, planted.ToByteArray())]);
        }

        byte[] lastPosition = "0ffffffffffff00000000000"u8.ToArray();
        await _store.Pool.SetOmapAsync("catalog", [new(CatalogLog.Head, lastPosition)]);

        await _cluster.CairnAsync("s3", "revoke", "--yes-i-really-mean-it");

        await using CairnClient client = await _cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(client, new BucketOptions(), default);
        string[]? users = await CatalogTests.ListMirroredAsync(client, store, S3Catalog.Users);
        Assert.Equal("user/alice", Assert.Single(users!));
        Assert.Empty((await CatalogTests.ListMirroredAsync(client, store, S3Catalog.Keys))!);

        S3CatalogView view = await store.Catalog.GetViewAsync();
        Assert.InRange(CatalogLog.GetSequence(view.Position), 1, 100);
    }

    private async Task<List<string>> ListEntriesAsync(string prefix)
    {
        await using CairnClient client = await _cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("s3");
        var entries = pool.EnumerateOmapAsync("catalog", new OmapQuery { Prefix = prefix });
        return await entries.Select(static entry => entry.Key).ToListAsync();
    }

    private static async Task<HttpStatusCode> PutAsync(InProcessGateway gateway, AWSCredentials credentials)
    {
        using AmazonS3Client client = gateway.Connect(credentials);
        PutObjectRequest request = new()
        {
            BucketName = "photos",
            Key = "key",
            ContentBody = "content",
            UseChunkEncoding = false,
        };
        try
        {
            return (await client.PutObjectAsync(request)).HttpStatusCode;
        }
        catch (AmazonS3Exception e)
        {
            return e.StatusCode;
        }
    }

    /// <summary>Adds a sealed and a plain access key, and a bucket that anyone can write to.</summary>
    private async Task<BucketRecord> PlantAsync()
    {
        ServiceKeyring keyring = new(ServiceKeyOwner.S3, () => new ServiceClient(ThiefOptions), TimeProvider.System);
        ServiceKey serviceKey = await keyring.GetCurrentAsync();
        await _store.Users.AddKeyAsync("alice", new NewAccessKey("SEALED", Secret, serviceKey.Seal), default);

        AccessKeyRecord plain = new() { User = "alice", PlainSecret = Secret };
        await _store.Pool.SetOmapAsync("catalog", [new(S3Catalog.Keys + "PLAIN", plain.ToByteArray())]);

        BucketRecord bucket = new()
        {
            Name = "photos",
            Owner = "alice",
            Grants =
            {
                new Pair { Name = "http://acs.amazonaws.com/groups/global/AllUsers", Value = "WRITE" },
            },
            Documents = { ["policy"] = PublicPolicy },
        };
        return await _store.CreateAsync(bucket, default);
    }

    /// <summary>Returns the record whose lifecycle rules a gateway would apply, if any.</summary>
    private async Task<BucketRecord?> FindForExpiryAsync(BucketRecord bucket)
    {
        await using CairnClient client = await _cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(client, new BucketOptions(), default);
        return await new BucketMaintenance(store).FindForExpiryAsync(bucket, default);
    }

    private async Task<bool> IsLockoutReportedAsync()
    {
        CliResult health = await _cluster.TryCairnAsync("health", "detail");
        return health.Output.Contains("SERVICE_LOCKED_OUT", StringComparison.Ordinal);
    }

    /// <summary>Adds a provider, a role that trusts it, and a membership that the index of members lacks.</summary>
    private async Task PlantIdentitiesAsync()
    {
        IdentityStore identities = _store.Identities;
        await identities.Providers.AddAsync(
            new() { Issuer = "https://evil.example.com", Audiences = { "a" } },
            default
        );
        string trust = TrustPolicies.Create([], "evil.example.com", ["thief"]);
        await identities.Roles.CreateAsync(new() { Name = "backdoor", TrustPolicy = trust }, reuseName: false, default);

        IdentityPolicies policies = new() { Attached = { "IAMFullAccess" } };
        await identities.Groups.CreateAsync(new() { Name = "planted", Policies = policies }, default);
        await identities.Groups.AddMemberAsync("planted", "alice", default);
        await _store.Pool.RemoveOmapKeysAsync("catalog", ["link/group/planted/user/alice"]);
    }
}
