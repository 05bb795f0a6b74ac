using System.Globalization;
using System.Text;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Index;
using Cairn.S3.Config;
using Cairn.S3.Hosting;
using Microsoft.AspNetCore.Http;

namespace Cairn.S3.Api;

/// <summary>One request: who makes it, what it is about, and how it is answered.</summary>
internal sealed class S3Call(HttpContext http, S3Request request, S3Gateway gateway, S3CatalogView view) : IDisposable
{
    /// <summary>
    /// A longer document must be admitted as one of the few requests that may use megabytes of memory.
    /// </summary>
    private const int SmallDocumentBytes = 16 << 10;

    private const int DefaultMaxDocumentBytes = 256 << 10;
    private const int ReadBufferBytes = 4096;
    private const int WriteSliceBytes = 64 << 10;

    private static readonly TimeSpan DocumentTimeout = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan KeepAliveInterval = TimeSpan.FromSeconds(10);

    private RequestSignature? _verifiedSignature;
    private ChunkSigner? _signer;
    private IDisposable? _reservation;
    private (string Id, AccessKeyRecord Record)? _accessKey;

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
    public SourceVersion? Source { get; set; }

    public bool HasReadBody { get; private set; }

    public long BytesReceived { get; set; }

    public long BytesSent { get; set; }

    private bool IsCopy => PolicyValues.ContainsKey(ConditionKeys.CopySource);

    /// <summary>
    /// Verifies a signature, and adopts its user. Without a signature, the request remains anonymous.
    /// </summary>
    public async Task AuthenticateAsync(RequestSignature? signature)
    {
        if (signature is null)
        {
            return;
        }

        AccessKeyRecord? key = await view.FindKeyAsync(signature.AccessKey, Token);
        Require(key is not null, InvalidAccessKeyId, "The access key does not exist.");
        UserRecord? user = await view.FindUserAsync(key.User, Token);
        Require(user is not null, InvalidAccessKeyId, "The access key does not exist.");

        _signer = signature.Verify(key.Secret);
        _verifiedSignature = signature;
        Require(!user.IsSuspended, UserSuspended, "The user is suspended.");

        User = user.Name;
        _accessKey = (signature.AccessKey, key);

        // A POST form is authenticated after its bucket has been opened.
        Bucket?.AccessKey = _accessKey;
    }

    /// <summary>Opens the bucket that the request is addressed to.</summary>
    public async Task OpenAsync()
    {
        (Bucket, Config) = await OpenAsync(request.Bucket, "x-amz-expected-bucket-owner");
    }

    /// <summary>Opens any bucket on behalf of this request, such as the source of a copy.</summary>
    /// <param name="ownerHeader">The header in which the client can name the expected owner.</param>
    public async Task<(Bucket Bucket, BucketConfig Config)> OpenAsync(string name, string ownerHeader)
    {
        BucketRecord record = await view.FindBucketAsync(name, Token) ?? throw S3Catalog.CreateNoSuchBucket(name);
        UserRecord? owner = await view.FindUserAsync(record.Owner, Token);
        string? expectedOwner = request[ownerHeader];
        Require(
            expectedOwner is null || expectedOwner == record.Owner,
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
        catch (Client.ObjectNotFoundException) when (Source is not null)
        {
            // Missing data is an internal error only if the version that it belongs to still exists.
            SourceVersion source = Source.Value;
            ObjectRecord? version = await source.Bucket.FindAsync(source.Key, source.Id, Token);
            Require(version is not null, SlowDown, "The object was deleted or replaced while it was read.");
            throw;
        }
    }

    /// <summary>Decides an action on the bucket, or on a key regardless of its object.</summary>
    /// <param name="permission">The permission in the bucket's ACL that allows the action, if any.</param>
    /// <param name="key">Null for the key of the request.</param>
    public bool IsAllowed(string action, string? permission = null, string? key = null, string? versionId = null)
    {
        PolicyRequest asked = CreatePolicyRequest(Config, action, key ?? Key, version: null, versionId);
        return Config.Allows(asked, permission, version: null);
    }

    /// <summary>
    /// Refuses the request unless the action is allowed on the bucket, or on a key regardless of its object.
    /// </summary>
    public void Authorize(string action, string? permission = null, string? key = null, string? versionId = null)
    {
        if (!IsAllowed(action, permission, key, versionId))
        {
            throw CreateAccessDenied(action);
        }
    }

    /// <summary>Refuses the request if the policy explicitly denies the action. Nothing has to allow it.</summary>
    public void RequireNotDenied(string action, string? key = null)
    {
        if (Config.Policy?.Evaluate(CreatePolicyRequest(Config, action, key ?? Key, version: null)) == false)
        {
            throw CreateAccessDenied(action);
        }
    }

    /// <summary>
    /// Authorizes an action on an object, and checks that it exists. Only those who may list the bucket learn that it
    /// does not.
    /// </summary>
    /// <param name="action">Such as GetObjectAcl. With a version ID, that becomes GetObjectVersionAcl.</param>
    /// <param name="permission">
    /// The permission in the object's ACL that allows it. If null, the owner of the bucket may do it instead.
    /// </param>
    public ObjectRecord AuthorizeObject(
        BucketConfig config,
        string key,
        string? versionId,
        ObjectRecord? version,
        string action,
        string? permission
    )
    {
        if (versionId is not null)
        {
            action = GetVersionAction(action);
        }

        PolicyRequest asked = CreatePolicyRequest(config, action, key, version, versionId);
        if (version is { IsDeleteMarker: false })
        {
            ObjectRecord? aclSource = permission is null ? null : version;
            if (!config.Allows(asked, permission, aclSource))
            {
                throw CreateAccessDenied(action);
            }

            return version;
        }

        // The object does not exist. The caller may learn that if it could list the bucket with the key as the prefix.
        PolicyValues["s3:prefix"] = key;
        PolicyRequest listing = CreatePolicyRequest(config, "ListBucket", key: "", version: null);
        bool isDenied = config.Policy?.Evaluate(asked) == false;
        if (isDenied || !config.Allows(listing, AccessControlList.Read, version: null))
        {
            throw CreateAccessDenied(action);
        }

        bool isTargetOfRequest = config == Config && key == Key;
        if (isTargetOfRequest)
        {
            SetHeader("x-amz-delete-marker", version is null ? "false" : "true");
            SetVersion(version);
        }

        throw CreateMissingObject(versionId, version);
    }

    /// <summary>Finds the version that the request names, and authorizes an action on it.</summary>
    public async Task<ObjectRecord> GetObjectAsync(string action, string? permission)
    {
        string key = Key;
        string? versionId = VersionId;
        ObjectRecord? version = await Bucket.FindAsync(key, versionId, Token);
        return AuthorizeObject(Config, key, versionId, version, action, permission);
    }

    /// <summary>
    /// Checks that the bucket allows such an ACL and that the grantees exist, and replaces email addresses with names.
    /// </summary>
    public async Task<List<Pair>> ResolveGrantsAsync(List<Pair> grants)
    {
        // There is no configuration yet if the request creates the bucket.
        bool isBlocked = Config?.BlocksPublicAcls == true && grants.Any(AccessControlList.IsPublic);
        Require(!isBlocked, AccessDenied, "The bucket blocks public ACLs.");

        foreach (Pair grant in grants)
        {
            if (!grant.IsGroup() && grant.Name != User)
            {
                grant.Name = await ResolveGranteeAsync(grant.Name);
            }
        }

        return grants;
    }

    /// <summary>Returns a function that formats the ID and the display name of any of these users.</summary>
    public async Task<Func<string, XElement[]>> DescribeUsersAsync(IEnumerable<string> users)
    {
        Dictionary<string, string> displayNames = [];
        foreach (string user in users.Distinct())
        {
            UserRecord? record = await view.FindUserAsync(user, Token);
            displayNames[user] = string.IsNullOrEmpty(record?.DisplayName) ? user : record.DisplayName;
        }

        return user => [Element("ID", user), Element("DisplayName", displayNames[user])];
    }

    /// <inheritdoc cref="PayloadVerifier(S3Request, ChunkSigner?, string?, bool)"/>
    public VerifiedBody OpenBody(string? algorithm = null, bool hasChecksum = true) =>
        new(http.Request.BodyReader, new PayloadVerifier(request, _signer, algorithm, hasChecksum));

    /// <summary>Records that the client has been asked to send the body.</summary>
    public void MarkBodyRead() => HasReadBody = http.Request.ContentLength != 0;

    /// <summary>Reads and verifies the entire body, and then checks that the request is still authorized.</summary>
    /// <param name="hasChecksum">False if a checksum in the headers is not that of the body.</param>
    public async Task<byte[]> ReadDocumentAsync(int maxBytes = DefaultMaxDocumentBytes, bool hasChecksum = true)
    {
        using VerifiedBody body = OpenBody(algorithm: null, hasChecksum);
        using MemoryStream document = new();
        byte[] buffer = new byte[ReadBufferBytes];
        MarkBodyRead();

        // A slow client must not keep its place among the large requests for hours.
        using CancellationTokenSource deadline = new(DocumentTimeout, gateway.Time);
        try
        {
            while (true)
            {
                int length = await body.ReadAsync(buffer, deadline.Token);
                if (length == 0)
                {
                    break;
                }

                BytesReceived += length;
                Require(
                    BytesReceived <= maxBytes,
                    MaxMessageLengthExceeded,
                    $"The document is longer than {maxBytes} bytes."
                );
                if (BytesReceived > SmallDocumentBytes)
                {
                    await ReserveMemoryAsync();
                }

                document.Write(buffer, 0, length);
            }
        }
        catch (OperationCanceledException) when (deadline.IsCancellationRequested)
        {
            throw new S3Exception(RequestTimeout, "The document was not received in time.");
        }

        await RevalidateAsync(document.Length);
        return document.ToArray();
    }

    public async Task<XElement> ReadXmlAsync(string root, int maxBytes = DefaultMaxDocumentBytes)
    {
        byte[] document = await ReadDocumentAsync(maxBytes);
        return ParseXml(document, root);
    }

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

    /// <summary>Reports the ID of a version, unless it is the null version in a bucket without versioning.</summary>
    public void SetVersion(ObjectRecord? version)
    {
        if (version is null || (version.IsNull && Config.Record.Versioning == Versioning.Unversioned))
        {
            return;
        }

        SetHeader("x-amz-version-id", version.GetVersionId());
    }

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
            response.ContentType = contentType;
            response.ContentLength = prolog.Length + document.Length;
            await response.StartAsync();
            Encoding.ASCII.GetBytes(prolog, response.BodyWriter);
        }

        // The document is written in slices, because the server copies whatever it is given.
        for (int offset = 0; offset < document.Length; offset += WriteSliceBytes)
        {
            int length = Math.Min(WriteSliceBytes, document.Length - offset);
            await response.BodyWriter.WriteAsync(document.AsMemory(offset, length));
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
            Task workOrTimeout = ((Task)work).WaitAsync(KeepAliveInterval, gateway.Time);
            await workOrTimeout.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (work.IsCompleted)
            {
                return await work;
            }

            SetHeader("content-type", "application/xml");
            string filler = http.Response.HasStarted ? " " : Declaration;
            await http.Response.WriteAsync(filler, CancellationToken.None);
        }
    }

    public void Dispose() => _reservation?.Dispose();

    private static S3Exception CreateAccessDenied(string action) =>
        new(AccessDenied, $"Access denied: s3:{action} is not allowed.");

    /// <summary>
    /// Returns the action that applies if the request names a version. Object lock has no separate ones.
    /// </summary>
    private static string GetVersionAction(string action)
    {
        bool isObjectLock =
            action.EndsWith("Retention", StringComparison.Ordinal) || action.EndsWith("Hold", StringComparison.Ordinal);
        return isObjectLock ? action : action.Replace("Object", "ObjectVersion", StringComparison.Ordinal);
    }

    private static S3Exception CreateMissingObject(string? versionId, ObjectRecord? deleteMarker)
    {
        if (versionId is null)
        {
            return new S3Exception(NoSuchKey, "The key does not exist.");
        }

        if (deleteMarker is null)
        {
            return new S3Exception(NoSuchVersion, "The version does not exist.");
        }

        return new S3Exception(MethodNotAllowed, "The version is a delete marker.");
    }

    /// <summary>Returns the name of the user that a name or a mailto: URI refers to.</summary>
    private async Task<string> ResolveGranteeAsync(string grantee)
    {
        if (grantee.HasPrefix(AccessControlList.EmailPrefix))
        {
            string email = grantee[AccessControlList.EmailPrefix.Length..];
            string? name = await view.FindUserByEmailAsync(email, Token);
            Require(name is not null, UnresolvableGrantByEmailAddress, "No user has the email address in a grant.");
            return name;
        }

        UserRecord? user = await view.FindUserAsync(grantee, Token);
        Require(user is not null, InvalidArgument, "A grantee does not exist.");
        return user.Name;
    }

    /// <summary>
    /// Refuses the request if what it was authorized with has changed while its body was being received.
    /// </summary>
    private async Task RevalidateAsync(long bodyBytes)
    {
        if (Bucket is not null)
        {
            await Bucket.RevalidateAsync(bodyBytes, Token);
            return;
        }

        S3CatalogView current = await gateway.Store.Catalog.GetViewAsync();
        await current.RequireValidAsync(_accessKey, Token);
    }

    /// <summary>
    /// Describes an action to a policy. The condition keys are looked up only when a statement needs them.
    /// </summary>
    private PolicyRequest CreatePolicyRequest(
        BucketConfig config,
        string action,
        string key,
        ObjectRecord? version,
        string? versionId = null
    )
    {
        string resource = key.Length == 0 ? config.Record.Name : $"{config.Record.Name}/{key}";
        return new PolicyRequest(User, action, resource, GetValues) { IsUpload = IsUpload };

        string[] GetValues(string conditionKey) => GetPolicyValues(conditionKey, action, version, versionId);
    }

    /// <returns>The values of a condition key, which are none if the request does not have the key.</returns>
    private string[] GetPolicyValues(string conditionKey, string action, ObjectRecord? version, string? versionId)
    {
        // In a key such as s3:RequestObjectTag/Team, the name of the tag after the slash is case-sensitive.
        string[] parts = conditionKey.Split('/', 2);
        string name = parts[0].ToLowerInvariant();
        if (name == "s3:requestobjecttagkeys")
        {
            return [.. NewTags.Select(static tag => tag.Name)];
        }

        if (IsCopy && action is ("GetObject" or "GetObjectVersion"))
        {
            // A copy reads with the SSE-C headers for its source. The ordinary ones describe its target.
            name = name.Replace(
                ObjectEncryption.CustomerPrefix,
                ObjectEncryption.SourcePrefix,
                StringComparison.Ordinal
            );
        }

        if (PolicyValues.TryGetValue(name, out string? supplied))
        {
            return [supplied];
        }

        string? value = name switch
        {
            "s3:versionid" => versionId,
            "s3:existingobjecttag" => version?.Tags.FirstOrDefault(tag => tag.Name == parts[1])?.Value,
            "s3:requestobjecttag" => Array.Find(NewTags, tag => tag.Name == parts[1])?.Value,
            _ => GetRequestValue(name),
        };
        return value is null ? [] : [value];
    }

    /// <summary>Returns the value of a condition key that is the same for every action of the request.</summary>
    private string? GetRequestValue(string name) =>
        name switch
        {
            "aws:currenttime" => FormatIsoTime(NowMs),
            "aws:epochtime" => $"{NowMs / 1000}",
            "aws:referer" => request["referer"],
            "aws:securetransport" => http.Request.IsHttps ? "true" : "false",
            "aws:sourceip" => S3Gateway.GetClientAddress(http),
            "aws:useragent" => request["user-agent"],
            "aws:userid" or "aws:username" => User,

            // Anyone can send headers with these names, so only the fields of the verified signature count.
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
            "s3:if-match" => GetSingleIfMatchTag(),

            _ => GetHeaderValue(name),
        };

    /// <returns>Null if the If-Match header is missing, or has a wildcard or a list.</returns>
    private string? GetSingleIfMatchTag()
    {
        string? header = request["if-match"];
        bool isSingleTag = header is not null && header.IndexOfAny(['*', ',']) < 0;
        return isSingleTag ? header : null;
    }

    /// <summary>
    /// Returns the header that a condition key such as s3:x-amz-acl or s3:object-lock-mode stands for.
    /// </summary>
    private string? GetHeaderValue(string name)
    {
        // Only a copy uses the headers about a source, although a read or a POST form can have them too.
        if (!IsCopy && name.HasPrefix(ConditionKeys.CopySource))
        {
            return null;
        }

        string header = name["s3:".Length..];
        return name.HasPrefix("s3:object-lock-") ? request[$"x-amz-{header}"] : request[header];
    }

    public readonly record struct SourceVersion(Bucket Bucket, string Key, string Id);
}
