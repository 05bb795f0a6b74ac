using System.Globalization;
using System.Text;
using Cairn.Buckets.Catalog;
using Cairn.S3.Config;
using Cairn.S3.Hosting;
using Microsoft.AspNetCore.Http;

namespace Cairn.S3.Api;

/// <summary>One request: who makes it, what it is about, and how it is answered.</summary>
internal sealed class S3Call(HttpContext http, S3Request request, S3Gateway gateway, S3CatalogView view) : IDisposable
{
    /// <summary>Longer documents and listings need a place among the few that may use megabytes of memory.</summary>
    private const int SmallDocumentBytes = 16 << 10;

    private RequestSignature? _verifiedSignature;
    private ChunkSigner? _signer;
    private IDisposable? _reservation;
    private (string, AccessKeyRecord)? _accessKey;

    public HttpContext Http => http;

    public S3Request Request => request;

    public S3Gateway Gateway => gateway;

    public S3CatalogView View => view;

    public CancellationToken Token => http.RequestAborted;

    public long NowMs => gateway.Store.NowMs;

    /// <summary>Null if the request is anonymous.</summary>
    public string? User { get; private set; }

    public Bucket Bucket { get; private set; } = null!;

    public BucketConfig Config { get; private set; } = null!;

    public string Key => request.Key;

    public string? VersionId => S3Request.CheckVersionId(request.GetQuery("versionId"));

    /// <summary>Values of condition keys that do not come from the headers, by lowercase name.</summary>
    public Dictionary<string, string> PolicyValues { get; } = [];

    /// <summary>Whether the actions that are authorized from now on are parts of an upload.</summary>
    public bool IsUpload { get; set; }

    /// <summary>The tags that the request sets.</summary>
    public Pair[] NewTags { get; set; } = [];

    /// <summary>The version whose data is being read.</summary>
    public (Bucket Bucket, string Key, string Id)? Source { get; set; }

    public bool HasReadBody { get; private set; }

    public long BytesReceived { get; set; }

    public long BytesSent { get; set; }

    public async Task AuthenticateAsync(RequestSignature? signature)
    {
        if (signature is not null)
        {
            AccessKeyRecord? key = await view.FindKeyAsync(signature.AccessKey, Token);
            UserRecord? user = key is null ? null : await view.FindUserAsync(key.User, Token);
            Require(user is not null, InvalidAccessKeyId, "The access key does not exist.");
            _signer = signature.Verify(key!.Secret);
            _verifiedSignature = signature;
            Require(!user.IsSuspended, UserSuspended, "The user is suspended.");
            (User, _accessKey) = (user.Name, (signature.AccessKey, key));
            Bucket?.AccessKey = _accessKey;
        }
    }

    public async Task OpenAsync() => (Bucket, Config) = await OpenAsync(request.Bucket, "x-amz-expected-bucket-owner");

    /// <param name="ownerHeader">The header in which the client can name the expected owner.</param>
    public async Task<(Bucket, BucketConfig)> OpenAsync(string name, string ownerHeader)
    {
        BucketRecord record = await view.FindBucketAsync(name, Token) ?? throw S3Catalog.CreateNoSuchBucket(name);
        UserRecord? owner = await view.FindUserAsync(record.Owner, Token);
        Require(
            (request[ownerHeader] ?? record.Owner) == record.Owner,
            AccessDenied,
            "The bucket does not have the expected owner."
        );
        Require(owner?.IsSuspended != true, UserSuspended, "The owner of the bucket is suspended.");
        Bucket bucket = gateway.Store.Open(record, owner);
        bucket.AccessKey = _accessKey;
        return (bucket, BucketConfig.Of(record));
    }

    public async Task RunAsync(S3Operation operation)
    {
        try
        {
            await operation.RunAsync(this);
        }
        catch (Client.ObjectNotFoundException) when (Source is var (bucket, key, id))
        {
            Require(
                await bucket.FindAsync(key, id, Token) is not null,
                SlowDown,
                "The object was deleted or replaced while it was read."
            );
            throw;
        }
    }

    /// <summary>Decides an action on the bucket, or on a key regardless of its object.</summary>
    public bool IsAllowed(string action, string? permission = null, string? key = null, string? versionId = null) =>
        Config.Allows(CreatePolicyRequest(Config, action, key ?? Key, null, versionId), permission, null);

    public bool IsNotDenied(string action, string? key = null) =>
        Config.Policy?.Evaluate(CreatePolicyRequest(Config, action, key ?? Key, null)) != false;

    public void Authorize(string action, string? permission = null, string? key = null, string? versionId = null) =>
        Require(
            IsAllowed(action, permission, key, versionId),
            AccessDenied,
            $"Access denied: s3:{action} is not allowed."
        );

    /// <summary>
    /// Authorizes an action on an object, and checks that it exists. Only those who may list the bucket learn that it
    /// does not.
    /// </summary>
    /// <param name="action">Such as GetObjectAcl. With a version ID, that becomes GetObjectVersionAcl.</param>
    /// <param name="permission">
    /// The permission in the object's ACL that allows it. If null, the owner of the bucket may do it instead.
    /// </param>
    public ObjectRecord Authorize(
        BucketConfig config,
        string key,
        string? versionId,
        ObjectRecord? version,
        string action,
        string? permission
    )
    {
        bool hasVersionAction =
            versionId is not null
            && !action.EndsWith("Retention", StringComparison.Ordinal)
            && !action.EndsWith("Hold", StringComparison.Ordinal);
        action = hasVersionAction ? action.Replace("Object", "ObjectVersion", StringComparison.Ordinal) : action;
        PolicyRequest asked = CreatePolicyRequest(config, action, key, version, versionId);
        if (version is { IsDeleteMarker: false })
        {
            Require(
                config.Allows(asked, permission, permission is null ? null : version),
                AccessDenied,
                $"Access denied: s3:{action} is not allowed."
            );
            return version;
        }

        PolicyValues["s3:prefix"] = key;
        Require(
            config.Policy?.Evaluate(asked) != false
                && config.Allows(CreatePolicyRequest(config, "ListBucket", "", null), AccessControlList.Read, null),
            AccessDenied,
            $"Access denied: s3:{action} is not allowed."
        );
        if (config == Config && key == Key)
        {
            SetHeader("x-amz-delete-marker", version is null ? "false" : "true");
            SetVersion(version);
        }

        throw versionId is null ? new S3Exception(NoSuchKey, "The key does not exist.")
        : version is null ? new S3Exception(NoSuchVersion, "The version does not exist.")
        : new S3Exception(MethodNotAllowed, "The version is a delete marker.");
    }

    /// <inheritdoc cref="Authorize(BucketConfig, string, string?, ObjectRecord?, string, string?)"/>
    public async Task<ObjectRecord> GetObjectAsync(string action, string? permission) =>
        Authorize(Config, Key, VersionId, await Bucket.FindAsync(Key, VersionId, Token), action, permission);

    /// <summary>Checks that the grantees exist, and that the bucket allows such an ACL.</summary>
    public async Task<List<Pair>> ResolveGrantsAsync(List<Pair> grants)
    {
        Require(
            Config?.BlocksPublicAcls != true || !grants.Any(AccessControlList.IsPublic),
            AccessDenied,
            "The bucket blocks public ACLs."
        );
        foreach (Pair grant in grants.Where(grant => !grant.IsGroup() && grant.Name != User))
        {
            grant.Name = grant.Name.HasPrefix(AccessControlList.EmailPrefix)
                ? await view.FindUserByEmailAsync(grant.Name[AccessControlList.EmailPrefix.Length..], Token)
                    ?? throw new S3Exception(
                        UnresolvableGrantByEmailAddress,
                        "No user has the email address in a grant."
                    )
                : (await view.FindUserAsync(grant.Name, Token))?.Name
                    ?? throw new S3Exception(InvalidArgument, "A grantee does not exist.");
        }

        return grants;
    }

    /// <summary>Returns a function that formats the ID and the display name of any of these users.</summary>
    public async Task<Func<string, XElement[]>> DescribeUsersAsync(IEnumerable<string> users)
    {
        Dictionary<string, string> names = [];
        foreach (string user in users.Distinct())
        {
            names[user] = (await view.FindUserAsync(user, Token))?.DisplayName is { Length: > 0 } name ? name : user;
        }

        return user => [Element("ID", user), Element("DisplayName", names[user])];
    }

    /// <inheritdoc cref="PayloadVerifier(S3Request, ChunkSigner?, string?, bool)"/>
    public VerifiedBody OpenBody(string? algorithm = null, bool hasChecksum = true) =>
        new(http.Request.BodyReader, new PayloadVerifier(request, _signer, algorithm, hasChecksum));

    /// <summary>Records that the client has been asked to send the body.</summary>
    public void MarkBodyRead() => HasReadBody = http.Request.ContentLength != 0;

    public async Task<byte[]> ReadDocumentAsync(int maxBytes = 256 << 10, bool hasChecksum = true)
    {
        using VerifiedBody body = OpenBody(null, hasChecksum);
        using MemoryStream document = new();
        byte[] buffer = new byte[4096];
        MarkBodyRead();

        // A slow client must not keep its place among the large requests for hours.
        using CancellationTokenSource deadline = new(TimeSpan.FromSeconds(30), gateway.Time);
        try
        {
            for (int read; (read = await body.ReadAsync(buffer, deadline.Token)) > 0; )
            {
                Require(
                    (BytesReceived += read) <= maxBytes,
                    MaxMessageLengthExceeded,
                    $"The document is longer than {maxBytes} bytes."
                );
                await (BytesReceived > SmallDocumentBytes ? ReserveMemoryAsync() : Task.CompletedTask);
                document.Write(buffer, 0, read);
            }
        }
        catch (OperationCanceledException) when (deadline.IsCancellationRequested)
        {
            throw new S3Exception(RequestTimeout, "The document was not received in time.");
        }

        await (
            Bucket?.RevalidateAsync(document.Length, Token)
            ?? (await gateway.Store.Catalog.GetViewAsync()).RequireValidAsync(_accessKey, Token)
        );
        return document.ToArray();
    }

    public async Task<XElement> ReadXmlAsync(string root, int maxBytes = 256 << 10) =>
        ParseXml(await ReadDocumentAsync(maxBytes), root);

    /// <summary>Waits until this request may use megabytes of memory. It keeps that right until it ends.</summary>
    public async Task ReserveMemoryAsync()
    {
        _reservation ??= await gateway.LargeRequests.AdmitAsync(User ?? "", Token);
    }

    /// <summary>Sets a header, unless it has no value or a slow operation has already started the response.</summary>
    public void SetHeader(string name, object? value)
    {
        if (value is not null && !http.Response.HasStarted)
        {
            http.Response.Headers[name] = Convert.ToString(value, CultureInfo.InvariantCulture);
        }
    }

    public void SetVersion(ObjectRecord? version, string header = "x-amz-version-id") =>
        SetHeader(
            header,
            version is null || (version.IsNull && Config.Record.Versioning == Versioning.Unversioned)
                ? null
                : Buckets.Index.VersionRules.GetVersionId(version)
        );

    public Task WriteAsync(XElement document) => WriteAsync(FormatXml(document), "application/xml", Declaration);

    /// <param name="prolog">What precedes the document, unless the response has been started.</param>
    public async Task WriteAsync(byte[] document, string contentType, string prolog = "")
    {
        BytesSent = await WriteAsync(http.Response, document, contentType, prolog);
    }

    /// <returns>The number of bytes.</returns>
    public static async Task<long> WriteAsync(HttpResponse response, byte[] document, string contentType, string prolog)
    {
        if (!response.HasStarted)
        {
            (response.ContentType, response.ContentLength) = (contentType, prolog.Length + document.Length);
            await response.StartAsync();
            Encoding.ASCII.GetBytes(prolog, response.BodyWriter);
        }

        // In slices, because the server copies whatever it is given.
        for (int offset = 0; offset < document.Length; offset += 64 << 10)
        {
            await response.BodyWriter.WriteAsync(
                document.AsMemory(offset, Math.Min(64 << 10, document.Length - offset))
            );
        }

        return prolog.Length + document.Length;
    }

    /// <summary>
    /// Waits for slow work. As S3 does, it sends status 200 and white space meanwhile, so that the client does not time
    /// out.
    /// </summary>
    public async Task<T> KeepAliveAsync<T>(Task<T> work)
    {
        while (true)
        {
            await ((Task)work)
                .WaitAsync(TimeSpan.FromSeconds(10), gateway.Time)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (work.IsCompleted)
            {
                return await work;
            }

            SetHeader("content-type", "application/xml");
            await http.Response.WriteAsync(http.Response.HasStarted ? " " : Declaration, CancellationToken.None);
        }
    }

    public void Dispose() => _reservation?.Dispose();

    private PolicyRequest CreatePolicyRequest(
        BucketConfig config,
        string action,
        string key,
        ObjectRecord? version,
        string? versionId = null
    ) =>
        new(User, action, key.Length == 0 ? config.Record.Name : $"{config.Record.Name}/{key}", name =>
            GetPolicyValues(name, action, version, versionId)
        )
        {
            IsUpload = IsUpload,
        };

    private string[] GetPolicyValues(string key, string action, ObjectRecord? version, string? versionId)
    {
        string[] parts = key.Split('/', 2);
        string name = parts[0].ToLowerInvariant();
        bool isCopy = PolicyValues.ContainsKey(ConditionKeys.CopySource);
        if (isCopy && action is ("GetObject" or "GetObjectVersion"))
        {
            // A copy reads with the SSE-C headers for its source. The ordinary ones describe its target.
            name = name.Replace(
                ObjectEncryption.CustomerPrefix,
                ObjectEncryption.SourcePrefix,
                StringComparison.Ordinal
            );
        }

        string? value = PolicyValues.GetValueOrDefault(name)
            ?? name switch
            {
                "aws:currenttime" => FormatIsoTime(NowMs),
                "aws:epochtime" => $"{NowMs / 1000}",
                "aws:referer" => request["referer"],
                "aws:securetransport" => http.Request.IsHttps ? "true" : "false",
                "aws:sourceip" => S3Gateway.GetClientAddress(http),
                "aws:useragent" => request["user-agent"],
                "aws:userid" or "aws:username" => User,

                // Anyone can send headers with these names.
                "s3:x-amz-algorithm"
                or "s3:x-amz-credential"
                or "s3:x-amz-date"
                or "s3:x-amz-expires"
                or "s3:x-amz-signature"
                or "s3:x-amz-signedheaders" => _verifiedSignature?.PolicyValues.GetValueOrDefault(name),

                // A listing supplies these itself. Other requests are authorized as ListBucket too, but ignore the
                // parameters.
                "s3:delimiter" or "s3:max-keys" or "s3:prefix" => null,

                // Policies use these to forbid blind overwrites, which the other forms of the headers allow.
                "s3:if-none-match" => request["if-none-match"] is "*" ? "*" : null,
                "s3:if-match" => request["if-match"] is { } tag && tag.IndexOfAny(['*', ',']) < 0 ? tag : null,
                "s3:versionid" => versionId,
                "s3:existingobjecttag" => version?.Tags.FirstOrDefault(tag => tag.Name == parts[1])?.Value,
                "s3:requestobjecttag" => Array.Find(NewTags, tag => tag.Name == parts[1])?.Value,

                // Only a copy uses these headers. A read or a POST form can have them too.
                _ when !isCopy && name.HasPrefix(ConditionKeys.CopySource) => null,
                _ => request[name.HasPrefix("s3:object-lock-") ? $"x-amz-{name[3..]}" : name[3..]],
            };
        return name == "s3:requestobjecttagkeys" ? [.. NewTags.Select(static tag => tag.Name)]
            : value is null ? []
            : [value];
    }
}
