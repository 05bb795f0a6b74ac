using System.Globalization;
using System.Net;
using System.Security.Cryptography;
using System.Text;
using System.Xml.Linq;
using Amazon.Runtime;
using Amazon.S3;
using Amazon.S3.Model;
using Amazon.SecurityToken;
using Amazon.SecurityToken.Model;
using Cairn.Buckets.Catalog;
using Cairn.Client;
using Cairn.S3.Tests.Sessions;

namespace Cairn.S3.Tests.Gateway;

/// <summary>IAM and STS. The first gateway issues the sessions, and the second one also serves them.</summary>
public sealed class TemporaryCredentialTests(GatewayFixture s3) : GatewayTestBase(s3)
{
    private string Url => S3.Gateways[0].GetUrl(isHttps: false);

    [Fact]
    public async Task A_session_has_the_current_rights_of_its_role_until_the_role_or_its_key_is_revoked()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new(), default);
        AWSCredentials admin = await CreateAdministratorAsync(store);
        await PutAsync("k", "1");

        string user = $"u{Name}";
        await CallAsync(admin, "CreateUser", $"UserName={user}", "Path=/team/");
        XElement key = await CallAsync(admin, "CreateAccessKey", $"UserName={user}");
        BasicAWSCredentials permanent = new(Find(key, "AccessKeyId"), Find(key, "SecretAccessKey"));
        string trust = $$"""
            {"Statement": {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "arn:aws:iam:::user/{{user}}"},
            "Condition": {"StringEquals": {"sts:ExternalId": "word"} } } }
            """;
        AssumeRoleRequest request = new() { RoleArn = await CreateRoleAsync(admin, trust), RoleSessionName = "job" };

        // The user has no rights of its own, and the role needs its external ID.
        using AmazonSecurityTokenServiceClient sts = ConnectToSts(permanent);
        Assert.Equal("AccessDenied", await ReadWithAsync(permanent));
        Assert.Equal("AccessDenied", Find(await CallAsync(permanent, "ListUsers"), "Code"));
        Assert.Equal("AccessDenied", await GetServiceErrorAsync(sts.AssumeRoleAsync(request)));
        request.ExternalId = "word";
        Credentials session = (await sts.AssumeRoleAsync(request)).Credentials;
        Assert.Null(await ReadWithAsync(session));
        Assert.Equal(
            "InvalidAccessKeyId",
            await ReadWithAsync(new BasicAWSCredentials(session.AccessKeyId, session.SecretAccessKey))
        );
        Assert.Equal(
            "SignatureDoesNotMatch",
            await ReadWithAsync(new SessionAWSCredentials(session.AccessKeyId, "x", session.SessionToken))
        );

        using AmazonSecurityTokenServiceClient chained = ConnectToSts(session);
        Assert.EndsWith(
            $":assumed-role/{Name}/job",
            (await chained.GetCallerIdentityAsync(new())).Arn,
            StringComparison.Ordinal
        );
        Assert.Equal("AccessDenied", await GetServiceErrorAsync(chained.GetSessionTokenAsync()));

        request.Policy = Allow("s3:PutObject");
        Assert.Equal("AccessDenied", await ReadWithAsync((await sts.AssumeRoleAsync(request)).Credentials));
        request.Policy = null;

        // A revocation also stops an upload that has begun, here to a presigned URL.
        using AmazonS3Client client = S3.Gateways[0].Connect(session);
        GetPreSignedUrlRequest upload = new()
        {
            BucketName = Name,
            Key = "k",
            Verb = HttpVerb.PUT,
            Expires = DateTime.UtcNow.AddHours(1),
        };
        string path = new Uri(await client.GetPreSignedURLAsync(upload)).PathAndQuery;
        Assert.Equal(
            "AccessDenied",
            await PutWithPauseAsync(cluster, () => store.Identities.Roles.RevokeSessionsAsync(Name, default), path)
        );
        Assert.Equal("AccessDenied", await ReadWithAsync(session));

        session = (await sts.AssumeRoleAsync(request)).Credentials;
        Assert.Null(await ReadWithAsync(session));
        await CallAsync(
            admin,
            "UpdateAccessKey",
            $"UserName={user}",
            $"AccessKeyId={Find(key, "AccessKeyId")}",
            "Status=Inactive"
        );
        Assert.Equal("AccessDenied", await ReadWithAsync(session));

        Assert.Equal("IncompleteSignature", Find(await SignAndCallAsync(admin, "s3", "ListUsers", []), "Code"));
        Assert.Equal(
            "ValidationError",
            Find(await CallAsync(admin, "CreateUser", "UserName=x", "PermissionsBoundary=y"), "Code")
        );
    }

    [Fact]
    public async Task A_session_keeps_the_restriction_and_the_expiry_of_its_key()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new(), default);
        AWSCredentials admin = await CreateAdministratorAsync(store);
        await PutAsync("k", "1");

        string user = $"admin{Name}";
        await store.Identities.AttachPolicyAsync(new(IdentityKind.User, user), "readwrite", default);
        XElement created = await CallAsync(admin, "CreateAccessKey");
        string id = Find(created, "AccessKeyId");
        long expiresMs = (store.NowMs / 1000 * 1000) + 3_600_000;
        await store.Catalog.UpdateAsync(RestrictAsync, default);

        // The same holds for a permanent key that it creates.
        XElement successor = await CallAsync(
            new BasicAWSCredentials(id, Find(created, "SecretAccessKey")),
            "CreateAccessKey"
        );
        using AmazonSecurityTokenServiceClient sts = ConnectToSts(
            new BasicAWSCredentials(Find(successor, "AccessKeyId"), Find(successor, "SecretAccessKey"))
        );
        Credentials session = (await sts.GetSessionTokenAsync()).Credentials;
        Assert.Equal(DateTime.UnixEpoch.AddMilliseconds(expiresMs), session.Expiration);
        Assert.Null(await ReadWithAsync(session));
        using AmazonS3Client client = S3.Gateways[0].Connect(session);
        Assert.Equal("AccessDenied", await GetErrorAsync(client.DeleteObjectAsync(Name, "k")));
        Assert.Equal("AccessDenied", Find(await CallAsync(session, "CreateAccessKey", $"UserName={user}"), "Code"));

        async Task<bool> RestrictAsync(CatalogTransaction transaction)
        {
            AccessKeyRecord key = await transaction.GetKeyAsync(user, id);
            key.Restriction =
                """{"Statement": {"Effect": "Allow", "Action": ["s3:GetObject", "iam:*"], "Resource": "*"}}""";
            key.ExpiresMs = expiresMs;
            transaction.Set(S3Catalog.Keys + id, key);
            return true;
        }
    }

    [Fact]
    public async Task A_revocation_ends_all_sessions_even_if_its_clock_is_behind()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new() { GetNowMs = static () => 1000 }, default);
        AWSCredentials admin = await CreateAdministratorAsync(store);
        await PutAsync("k", "1");
        await CreateRoleAsync(admin, TrustAdministrator());

        for (int round = 0; round < 2; round++)
        {
            Credentials session = await AssumeRoleAsync(admin);
            Assert.Null(await ReadWithAsync(session));
            await store.Identities.Roles.RevokeSessionsAsync(Name, default);
            Assert.Equal("AccessDenied", await ReadWithAsync(session));
        }
    }

    [Fact]
    public async Task A_role_frees_a_key_neither_from_its_expiry_nor_from_the_rate_limit_of_its_user()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new(), default);
        AWSCredentials admin = await CreateAdministratorAsync(store);
        await CreateRoleAsync(admin, TrustAdministrator());
        await store.Identities.AttachPolicyAsync(new(IdentityKind.Role, Name), "IAMFullAccess", default);
        string user = $"admin{Name}";
        Credentials session = await AssumeRoleAsync(await CreateKeyAsync(user, "--expires", "1d"));

        string successor = Find(await CallAsync(session, "CreateAccessKey", $"UserName={user}"), "AccessKeyId");
        S3CatalogView view = await store.Catalog.GetViewAsync();
        Assert.NotEqual(0, (await view.FindKeyAsync(successor, default))!.ExpiresMs);

        await S3.Cluster.CairnAsync("s3", "user", "set", user, "--max-request-rate", "1");
        using AmazonS3Client client = S3.Gateways[1].Connect(session);
        await RateLimitTests.ExceedRequestRateAsync(client);
    }

    [Fact]
    public async Task A_key_whose_restriction_denies_STS_gets_no_session()
    {
        string policy = Path.Combine(S3.Cluster.DataDirectory, $"{Name}.json");
        await File.WriteAllTextAsync(
            policy,
            """
            {"Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"},
              {"Effect": "Deny", "Action": "sts:*", "Resource": "*"}]}
            """
        );
        using AmazonSecurityTokenServiceClient sts = ConnectToSts(await CreateKeyAsync("alice", "--policy", policy));

        Assert.Equal("AccessDenied", await GetServiceErrorAsync(sts.GetSessionTokenAsync()));
    }

    [Fact]
    public async Task The_restriction_of_a_key_still_refers_to_its_user_in_a_role()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new(), default);
        await CreateRoleAsync(await CreateAdministratorAsync(store), TrustAdministrator());
        string policy = Path.Combine(S3.Cluster.DataDirectory, $"{Name}.json");
        await File.WriteAllTextAsync(
            policy,
            """
            {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"},
              {"Effect": "Deny", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::*/${aws:username}"}]}
            """
        );
        Credentials session = await AssumeRoleAsync(await CreateKeyAsync($"admin{Name}", "--policy", policy));
        using AmazonS3Client client = S3.Gateways[1].Connect(session);

        await client.DeleteObjectAsync(Name, "another");
        Assert.Equal("AccessDenied", await GetErrorAsync(client.DeleteObjectAsync(Name, $"admin{Name}")));
    }

    [Fact]
    public async Task The_name_of_a_removed_user_is_reused_only_under_its_old_path()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        AWSCredentials admin = await CreateAdministratorAsync(await BucketStore.OpenAsync(cluster, new(), default));
        await CallAsync(admin, "CreateUser", $"UserName={Name}", "Path=/admins/");
        await CallAsync(admin, "DeleteUser", $"UserName={Name}");

        XElement elsewhere = await CallAsync(admin, "CreateUser", $"UserName={Name}", "Path=/guests/");
        Assert.Equal("EntityAlreadyExists", Find(elsewhere, "Code"));
        XElement recreated = await CallAsync(admin, "CreateUser", $"UserName={Name}", "Path=/admins/");
        Assert.Equal(Name, Find(recreated, "UserName"));
    }

    [Fact]
    public async Task A_denial_finds_a_user_and_a_role_by_the_ARNs_that_IAM_reports()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new(), default);
        AWSCredentials admin = await CreateAdministratorAsync(store);
        await PutAsync("k", "1");
        await CreateRoleAsync(admin, TrustAdministrator());
        await store.Identities.Roles.UpdateAsync(Name, static role => role.Iam.Path = "/guests/", default);
        Credentials session = await AssumeRoleAsync(admin);
        await CallAsync(admin, "UpdateUser", $"UserName=admin{Name}", "NewPath=/guests/");

        await AllowAnyoneAsync(
            denied: """
            "Action": "s3:GetObject", "Condition": {"StringLike": {"aws:PrincipalArn": "arn:aws:iam::000000000000:*/guests/*"}}
            """
        );

        Assert.Equal("AccessDenied", await ReadWithAsync(admin));
        Assert.Equal("AccessDenied", await ReadWithAsync(session));
        Assert.Null(await ReadWithAsync(S3.User));
    }

    [Fact]
    public async Task Only_the_named_subject_of_the_named_provider_can_assume_a_role()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new(), default);
        AWSCredentials admin = await CreateAdministratorAsync(store);
        await PutAsync("k", "1");

        // The keys of one provider are discovered, and those of the other are stored.
        using TestIssuer trusted = new($"http://{S3.Cluster.Address}:7610");
        using TestIssuer other = new("https://other.example.com");
        using HttpListener server = new() { Prefixes = { $"{trusted.Url}/" } };
        server.Start();
        Task discovery = ServeDiscoveryAsync(server, trusted);
        XElement provider = await CallAsync(
            admin,
            "CreateOpenIDConnectProvider",
            $"Url={trusted.Url}",
            "ClientIDList.member.1=cairn"
        );
        string providerArn = Find(provider, "OpenIDConnectProviderArn");
        ProviderRecord stored = new()
        {
            Issuer = other.Url,
            Audiences = { "cairn" },
            Keys = other.KeySet,
        };
        await store.Identities.Providers.AddAsync(stored, default);

        string trust = $$"""
            {"Statement": {"Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity", "Principal": {"Federated": "{{providerArn}}"},
            "Condition": {"StringLike": {"jwt:sub": "system:serviceaccount:*:web"} } } }
            """;
        string roleArn = await CreateRoleAsync(admin, trust, keys: "${jwt:kubernetes.io/namespace}");
        using AmazonSecurityTokenServiceClient sts = ConnectToSts(new AnonymousAWSCredentials());

        Credentials session = (
            await AssumeAsync(trusted.Sign("""{"kubernetes.io": {"namespace": "k"}}"""))
        ).Credentials;
        await discovery;
        Assert.Null(await ReadWithAsync(session));
        Assert.Equal("AccessDenied", await ReadWithAsync((await AssumeAsync(trusted.Sign())).Credentials));
        Assert.Equal("AccessDenied", await GetServiceErrorAsync(AssumeAsync(trusted.Sign("""{"sub": "other"}"""))));
        Assert.Equal("AccessDenied", await GetServiceErrorAsync(AssumeAsync(other.Sign())));
        Assert.Equal(
            "InvalidIdentityToken",
            await GetServiceErrorAsync(AssumeAsync(other.Sign($$"""{"iss": "{{trusted.Url}}"}""")))
        );

        await CallAsync(admin, "DeleteOpenIDConnectProvider", $"OpenIDConnectProviderArn={providerArn}");
        Assert.Equal("AccessDenied", await ReadWithAsync(session));

        Task<AssumeRoleWithWebIdentityResponse> AssumeAsync(string token) =>
            sts.AssumeRoleWithWebIdentityAsync(
                new()
                {
                    RoleArn = roleArn,
                    RoleSessionName = "pod",
                    WebIdentityToken = token,
                }
            );
    }

    private static string Find(XElement response, string name)
    {
        XElement? found = response.Descendants().FirstOrDefault(element => element.Name.LocalName == name);
        Assert.True(found is not null, $"{name} is missing in {response}");
        return found.Value;
    }

    private static async Task<string?> GetServiceErrorAsync(Task request) =>
        ((AmazonServiceException?)await Record.ExceptionAsync(() => request))?.ErrorCode;

    private static async Task ServeDiscoveryAsync(HttpListener server, TestIssuer issuer)
    {
        string configuration = $$"""{"issuer": "{{issuer.Url}}", "jwks_uri": "{{issuer.Url}}/keys"}""";
        foreach (string document in new[] { configuration, issuer.KeySet })
        {
            HttpListenerContext context = await server.GetContextAsync();
            context.Response.Close(Encoding.UTF8.GetBytes(document), willBlock: true);
        }
    }

    private string Allow(string action, string keys = "*") =>
        $$"""{"Statement": {"Effect": "Allow", "Action": "{{action}}", "Resource": "arn:aws:s3:::{{Name}}/{{keys}}"} }""";

    private string TrustAdministrator() => TrustPolicies.Create([$"admin{Name}"], provider: null, subjects: []);

    private async Task<Credentials> AssumeRoleAsync(AWSCredentials user)
    {
        using AmazonSecurityTokenServiceClient sts = ConnectToSts(user);
        AssumeRoleRequest request = new() { RoleArn = $"arn:aws:iam:::role/{Name}", RoleSessionName = "job" };
        return (await sts.AssumeRoleAsync(request)).Credentials;
    }

    private async Task<AWSCredentials> CreateKeyAsync(string user, params string[] options)
    {
        string json = await S3.Cluster.CairnAsync(["s3", "key", "create", user, "--format", "json", .. options]);
        return GatewayEndpoint.ParseCredentials(json);
    }

    private AmazonSecurityTokenServiceClient ConnectToSts(AWSCredentials credentials) =>
        new(credentials, new AmazonSecurityTokenServiceConfig { ServiceURL = Url, MaxErrorRetry = 0 });

    private async Task<AWSCredentials> CreateAdministratorAsync(BucketStore store)
    {
        string name = $"admin{Name}";
        AWSCredentials admin = await InProcessGateway.CreateUserAsync(S3.Cluster, name);
        await store.Identities.AttachPolicyAsync(new(IdentityKind.User, name), "IAMFullAccess", default);
        return admin;
    }

    /// <summary>Creates a role that can use some keys of the bucket, and returns its ARN.</summary>
    private async Task<string> CreateRoleAsync(AWSCredentials admin, string trust, string keys = "*")
    {
        XElement role = await CallAsync(admin, "CreateRole", $"RoleName={Name}", $"AssumeRolePolicyDocument={trust}");
        await CallAsync(
            admin,
            "PutRolePolicy",
            $"RoleName={Name}",
            "PolicyName=p",
            $"PolicyDocument={Allow("s3:*", keys)}"
        );
        return Find(role, "Arn");
    }

    /// <summary>Reads the object k, and returns the error code, or null.</summary>
    private async Task<string?> ReadWithAsync(AWSCredentials credentials)
    {
        using AmazonS3Client client = S3.Gateways[1].Connect(credentials);
        return await GetErrorAsync(ReadAsync(client, new() { Key = "k" }));
    }

    private Task<XElement> CallAsync(AWSCredentials credentials, string action, params string[] parameters) =>
        SignAndCallAsync(credentials, "iam", action, parameters);

    /// <summary>Signs and sends a request for IAM. The soak test s3 does that with AWS's own client.</summary>
    /// <param name="parameters">Each is NAME=VALUE.</param>
    private async Task<XElement> SignAndCallAsync(
        AWSCredentials credentials,
        string service,
        string action,
        string[] parameters
    )
    {
        ImmutableCredentials key = await credentials.GetCredentialsAsync();
        IEnumerable<string[]> pairs = parameters.Prepend($"Action={action}").Select(static p => p.Split('=', 2));
        string body = string.Join('&', pairs.Select(static pair => $"{pair[0]}={Uri.EscapeDataString(pair[1])}"));
        string time = DateTime.UtcNow.ToString("yyyyMMdd'T'HHmmss'Z'", CultureInfo.InvariantCulture);
        string scope = $"{time[..8]}/us-east-1/{service}/aws4_request";
        const string Signed = "host;x-amz-date;x-amz-security-token";
        string headers = $"host:{new Uri(Url).Authority}\nx-amz-date:{time}\nx-amz-security-token:{key.Token}\n";
        string canonical = $"POST\n/\n\n{headers}\n{Signed}\n{SignatureV4.Hash(body)}";

        byte[] signingKey = Encoding.UTF8.GetBytes($"AWS4{key.SecretKey}");
        foreach (string part in scope.Split('/'))
        {
            signingKey = HMACSHA256.HashData(signingKey, Encoding.UTF8.GetBytes(part));
        }

        string signature = SignatureV4.Sign(
            signingKey,
            $"AWS4-HMAC-SHA256\n{time}\n{scope}\n{SignatureV4.Hash(canonical)}"
        );
        using HttpRequestMessage request = new(HttpMethod.Post, Url) { Content = new StringContent(body) };
        request.Headers.Add("x-amz-date", time);
        request.Headers.Add("x-amz-security-token", key.Token);
        request.Headers.TryAddWithoutValidation(
            "authorization",
            $"AWS4-HMAC-SHA256 Credential={key.AccessKey}/{scope}, SignedHeaders={Signed}, Signature={signature}"
        );
        using HttpResponseMessage response = await Anonymous.SendAsync(request);
        return XElement.Parse(await response.Content.ReadAsStringAsync());
    }
}
