using System.Text.Json.Nodes;
using Amazon.Runtime;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Buckets.Catalog;
using Cairn.Client;
using Cairn.Common;

namespace Cairn.S3.Tests.Gateway;

/// <summary>Sets the rights of users, groups and keys with the CLI, and tries them with AWS's SDK.</summary>
public sealed class IdentityTests(GatewayFixture s3) : GatewayTestBase(s3)
{
    private const string DenyWrites = """{"Statement":{"Effect":"Deny","Action":"s3:PutObject","Resource":"*"}}""";
    private const string DenyReads = """{"Statement":{"Effect":"Deny","Action":"s3:GetObject","Resource":"*"}}""";

    private static readonly SecretSealer Seal = static (secret, _) => secret;

    [Fact]
    public async Task A_key_is_limited_to_its_bucket_and_prefix_until_it_is_disabled()
    {
        await Client.PutBucketAsync($"{Name}-2");
        await PutAsync("private", "text");
        BasicAWSCredentials key = await CreateKeyAsync($"key create alice --bucket {Name} --prefix in/ --expires 30d");
        using AmazonS3Client client = S3.Gateways[0].Connect(key);

        // Some clients send this ACL with every upload.
        await client.PutObjectAsync(
            new()
            {
                BucketName = Name,
                Key = "in/k",
                CannedACL = S3CannedACL.Private,
            }
        );
        await client.ListObjectsAsync(Name, "in/");
        Assert.Equal([Name], await ListBucketsAsync(client));
        Assert.Equal("AccessDenied", await GetErrorAsync(client.GetObjectAsync(Name, "private")));
        Assert.Equal("AccessDenied", await GetErrorAsync(client.ListObjectsAsync(Name)));
        Assert.Equal("AccessDenied", await GetErrorAsync(client.CopyObjectAsync(Name, "private", Name, "in/copy")));
        Assert.Equal("AccessDenied", await GetErrorAsync(client.DeleteBucketPolicyAsync(Name)));
        Assert.Equal("AccessDenied", await GetErrorAsync(WriteAsync(client, $"{Name}-2")));

        string id = (await key.GetCredentialsAsync()).AccessKey;
        ErrorAssert.Mentions(await RunAsync($"key disable alice {id}"), "disabled", $"{Name}/in/");
        Assert.Equal("InvalidAccessKeyId", await GetErrorAsync(WriteAsync(client, Name)));
        await RunAsync($"key enable alice {id}");
        await WriteAsync(client, Name);
        await RunAsync($"key rm alice {id}");
    }

    [Fact]
    public async Task A_key_is_refused_once_it_has_expired()
    {
        BasicAWSCredentials key = await CreateKeyAsync($"user create {Name}");
        string id = (await key.GetCredentialsAsync()).AccessKey;
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new(), default);
        await store.Catalog.UpdateAsync(ExpireAsync, default);
        using AmazonS3Client client = S3.Gateways[0].Connect(key);

        Assert.Equal("InvalidAccessKeyId", await GetErrorAsync(client.ListBucketsAsync()));
        Assert.Contains("expired", await RunAsync($"key ls {Name}"), StringComparison.Ordinal);

        async Task<AccessKeyRecord> ExpireAsync(CatalogTransaction transaction)
        {
            AccessKeyRecord record = await transaction.GetKeyAsync(Name, id);
            record.ExpiresMs = store.NowMs - TimeSpan.MillisecondsPerMinute;
            transaction.Set(S3Catalog.Keys + id, record);
            return record;
        }
    }

    [Fact]
    public async Task The_policies_of_a_user_and_its_groups_apply_to_the_next_request()
    {
        BasicAWSCredentials key = await CreateKeyAsync($"user create {Name} --policy-only");
        using AmazonS3Client client = S3.Gateways[0].Connect(key);
        Assert.Equal("AccessDenied", await GetErrorAsync(client.PutBucketAsync($"{Name}-2")));
        Assert.Equal("AccessDenied", await GetErrorAsync(client.ListBucketsAsync()));

        string allow = $$$"""{"Statement":{"Effect":"Allow","Action":"s3:*","Resource":"arn:aws:s3:::{{{Name}}}*"}}""";
        await RunAsync($"policy create {Name} --document {allow}");
        await RunAsync($"group create {Name} --attach {Name}");
        ErrorAssert.Mentions(
            await RunAsync($"group add-user {Name} {Name}"),
            $"+ policy {Name} of group {Name}: {allow}"
        );
        await WriteAsync(client, Name);
        Assert.Equal([Name], await ListBucketsAsync(client));

        await RunAsync($"policy attach readwrite user/{Name}");
        await RunAsync($"policy set {Name} --document {DenyWrites}");
        Assert.Equal("AccessDenied", await GetErrorAsync(WriteAsync(client, Name)));

        // Neither can be removed while a user depends on its Deny, and the removal of the user releases both.
        ErrorAssert.Printed(ErrorCode.NotEmpty, await FailAsync($"policy rm {Name}"), $"group '{Name}'");
        ErrorAssert.Printed(ErrorCode.NotEmpty, await FailAsync($"group rm {Name}"), $"user '{Name}'");
        await RunAsync($"user rm {Name}");
        await RunAsync($"group rm {Name}");
        await RunAsync($"policy rm {Name}");
    }

    [Fact]
    public async Task A_slow_upload_does_not_commit_after_its_policy_has_been_detached()
    {
        BasicAWSCredentials key = await CreateKeyAsync($"user create {Name} --attach writeonly");
        using AmazonS3Client client = S3.Gateways[0].Connect(key);
        GetPreSignedUrlRequest request = new()
        {
            BucketName = Name,
            Key = "k",
            Verb = HttpVerb.PUT,
            Expires = DateTime.UtcNow.AddDays(1),
        };
        Uri url = new(await client.GetPreSignedURLAsync(request));
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();

        string result = await PutWithPauseAsync(
            cluster,
            () => RunAsync($"policy detach writeonly {Name}"),
            url.PathAndQuery
        );

        Assert.Equal("ServiceUnavailable", result);
        Assert.Empty(await ListKeysAsync());
    }

    [Fact]
    public async Task A_missing_group_denies_everything()
    {
        await RunAsync($"group create {Name}");
        BasicAWSCredentials key = await CreateKeyAsync($"user create {Name} --attach readwrite --group {Name}");
        using AmazonS3Client client = S3.Gateways[0].Connect(key);
        await WriteAsync(client, Name);
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new(), default);

        await store.Catalog.UpdateAsync(RemoveGroup, default);

        Assert.Equal("AccessDenied", await GetErrorAsync(WriteAsync(client, Name)));
        ErrorAssert.Mentions(await RunAsync($"user show {Name}"), $"group {Name}: MISSING");
        await RunAsync($"group rm-user {Name} {Name}");
        await WriteAsync(client, Name);

        Task<bool> RemoveGroup(CatalogTransaction transaction)
        {
            transaction.Remove(S3Catalog.Groups + Name);
            return Task.FromResult(true);
        }
    }

    [Fact]
    public async Task A_policy_is_not_removed_while_it_is_being_attached()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new(), default);
        await store.Identities.Policies.CreateAsync(new() { Name = Name, Document = DenyWrites }, default);
        await store.Identities.Groups.CreateAsync(new() { Name = Name }, default);

        S3Exception refusal = await Assert.ThrowsAsync<S3Exception>(() =>
            store.Catalog.UpdateAsync(RaceAsync, default)
        );

        Assert.Equal(S3Error.DeleteConflict, refusal.Error);

        async Task<IPolicyHolder> RaceAsync(CatalogTransaction removal)
        {
            await new IdentityLinks(store).RemoveTargetAsync(removal, S3Catalog.Policies + Name, "policy", default);
            return await store.Identities.AttachPolicyAsync(new(IdentityKind.Group, Name), Name, default);
        }
    }

    [Fact]
    public async Task An_import_never_widens_the_rights_of_a_key_a_user_or_a_role()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new(), default);
        await store.Identities.Policies.CreateAsync(new() { Name = Name, Document = DenyWrites }, default);
        IdentityPolicies policies = new() { Attached = { Name } };
        NewAccessKey key = new(Name, "8-chars!", Seal)
        {
            Restriction = KeyRestrictions.Create([], prefix: "", isReadOnly: true),
            ExpiresMs = store.NowMs + TimeSpan.MillisecondsPerDay,
            IsInactive = true,
            AllowsShortSecret = true,
        };
        await store.Users.CreateAsync(new() { Name = Name, Policies = policies }, key, reuseName: false, default);
        string trust = TrustPolicies.Create([Name], provider: null, subjects: []);
        RoleRecord role = new()
        {
            Name = Name,
            TrustPolicy = trust,
            Policies = policies,
        };
        role = await store.Identities.Roles.CreateAsync(role, reuseName: false, default);
        RoleDescription roleDescription = await store.Transfer.ExportRoleAsync(role, default);
        await store.Identities.Roles.RemoveAsync(Name, Dependents.Remove, default);
        UserDescription original = await ExportAndRemoveAsync(store);

        await store.Users.ImportAsync(original, Seal, default);
        Assert.Equal(original, await ExportAndRemoveAsync(store));
        Assert.Equal(key.Restriction, Assert.Single(original.AccessKeys).Settings.Restriction);
        Assert.Empty(original.Keys);

        await store.Identities.Policies.SetDocumentAsync(Name, DenyReads, default);
        await store.Users.ImportAsync(original, Seal, default);
        Assert.True((await ExportAndRemoveAsync(store)).Settings.IsSuspended);
        await Assert.ThrowsAsync<S3Exception>(() => store.Identities.Roles.ImportAsync(roleDescription, default));
    }

    [Fact]
    public async Task A_role_is_not_imported_if_its_provider_accepts_other_tokens()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new(), default);
        IdentityStore identities = store.Identities;
        ProviderRecord provider = new() { Issuer = $"https://{Name}.example.com", Audiences = { "cairn" } };
        provider = await identities.Providers.AddAsync(provider, default);
        RoleRecord role = new() { Name = Name, TrustPolicy = TrustPolicies.Create([], provider.Name, ["web"]) };
        role = await identities.Roles.CreateAsync(role, reuseName: false, default);
        RoleDescription description = await store.Transfer.ExportRoleAsync(role, default);
        await identities.Roles.RemoveAsync(Name, Dependents.Remove, default);

        await identities.Roles.ImportAsync(description, default);
        await identities.Roles.RemoveAsync(Name, Dependents.Remove, default);

        await identities.Providers.UpdateAsync(
            provider.Name,
            static changed => changed.Audiences.Add("other"),
            default
        );
        await Assert.ThrowsAsync<S3Exception>(() => identities.Roles.ImportAsync(description, default));
    }

    [Fact]
    public async Task A_change_does_not_commit_if_its_key_is_removed_after_the_last_check()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        BucketStore store = bucket.Store;
        NewAccessKey newKey = new(Name, NewAccessKey.GenerateSecret(), Seal);
        AccessKeyRecord key = await store.Users.AddKeyAsync("alice", newKey, default);
        S3CatalogView view = await store.Catalog.GetViewAsync();
        UserRecord? alice = await view.FindUserAsync("alice", default);
        AccessKeyCredential credential = new(Name, key, await Callers.ForKeyAsync(view, alice!, key, default));
        InterruptedCredential stolen = new(credential, () => store.Users.RemoveKeyAsync("alice", Name, default));

        S3Catalog catalog = store.WithConditions(new CredentialCondition(stolen)).Catalog;
        Task change = catalog.UpdateBucketAsync(bucket.Record, static record => record.IsCompressed = true, default);

        S3Exception refusal = await Assert.ThrowsAsync<S3Exception>(() => change);
        Assert.Equal(S3Error.ServiceUnavailable, refusal.Error);
        Assert.Equal(bucket.Record, (await OpenBucketAsync(cluster, new())).Record);
    }

    [Fact]
    public async Task The_owner_that_a_drill_has_created_can_be_removed_without_revoking_its_keys()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new(), default);
        UserDescription owner = new() { Settings = new() { Name = Name } };

        await store.Users.ImportAsync(owner, Seal, default);
        await store.Users.RemoveAsync(Name, default);
        Assert.DoesNotContain(Name, await store.Identities.ListRemovedUsersAsync(default).ToListAsync());

        await store.Users.ImportAsync(owner, Seal, default);
        await store.Users.AddKeyAsync(Name, new NewAccessKey(Name, NewAccessKey.GenerateSecret(), Seal), default);
        await store.Users.RemoveAsync(Name, default);
        Assert.Contains(Name, await store.Identities.ListRemovedUsersAsync(default).ToListAsync());
    }

    private static Task<PutObjectResponse> WriteAsync(AmazonS3Client client, string bucket) =>
        client.PutObjectAsync(
            new()
            {
                BucketName = bucket,
                Key = "in/k",
                ContentBody = "text",
            }
        );

    private static async Task<string[]> ListBucketsAsync(AmazonS3Client client)
    {
        ListBucketsResponse listing = await client.ListBucketsAsync();
        return [.. listing.Buckets.Select(static bucket => bucket.BucketName)];
    }

    private async Task<UserDescription> ExportAndRemoveAsync(BucketStore store)
    {
        UserRecord user = (UserRecord)await store.Identities.GetAsync(new(IdentityKind.User, Name), default);
        UserDescription description = await store.Transfer.ExportUserAsync(
            user,
            static (secret, _, _) => new(secret.ToArray()),
            default
        );
        await store.Users.RemoveAsync(Name, default);
        return description;
    }

    private Task<string> RunAsync(string command) => S3.Cluster.CairnAsync(["s3", .. command.Split(' ')]);

    private async Task<string> FailAsync(string command) =>
        (await S3.Cluster.TryCairnAsync(["s3", .. command.Split(' ')])).Error;

    private async Task<BasicAWSCredentials> CreateKeyAsync(string command)
    {
        JsonNode key = JsonNode.Parse(await RunAsync($"{command} --format json"))!;
        return new BasicAWSCredentials((string)key["access_key"]!, (string)key["secret_key"]!);
    }

    /// <summary>A credential that runs an action after each check that it has passed.</summary>
    private sealed class InterruptedCredential(ICredential inner, Func<Task> afterCheck) : ICredential
    {
        public Caller Caller => inner.Caller;

        public CredentialSources Sources => inner.Sources;

        public async ValueTask RequireValidAsync(S3CatalogView view, CancellationToken token)
        {
            await inner.RequireValidAsync(view, token);
            await afterCheck();
        }
    }
}
