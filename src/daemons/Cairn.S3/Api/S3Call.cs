using Cairn.Buckets.Catalog;
using Cairn.S3.Config;
using Cairn.S3.Hosting;
using Cairn.S3.Limits;
using Microsoft.AspNetCore.Http;

namespace Cairn.S3.Api;

/// <summary>
/// One request in progress: the bucket and the key that it is about, and the parts that authenticate it, read its body
/// and write its response. Whether it is allowed is decided by <see cref="S3Authorizer"/>.
/// </summary>
internal sealed class S3Call : IDisposable
{
    private IDisposable? _reservation;

    /// <summary>The timestamp up to which <see cref="View"/> is certain to include all changes.</summary>
    private long _viewedAt;

    /// <summary>Creates a call that cannot be served until <see cref="RefreshViewAsync"/> has completed.</summary>
    public S3Call(HttpContext http, S3Request request, S3Gateway gateway)
    {
        Http = http;
        Request = request;
        Gateway = gateway;
        Authenticator = new S3Authenticator(this);
        PolicyContext = new PolicyContext(this);
        Body = new S3RequestBody(this);
        Response = new S3Response(this);
    }

    public HttpContext Http { get; }

    public S3Request Request { get; }

    public S3Gateway Gateway { get; }

    public S3CatalogView View { get; private set; } = null!;

    public RequestMeter Meter => field ??= RequestMeter.Of(Http);

    public S3Authenticator Authenticator { get; }

    public PolicyContext PolicyContext { get; }

    public S3RequestBody Body { get; }

    public S3Response Response { get; }

    public CancellationToken Token => Http.RequestAborted;

    public long NowMs => Gateway.Store.NowMs;

    public Caller Caller => Authenticator.Caller;

    /// <inheritdoc cref="Caller.Name"/>
    public string? User => Caller.Name;

    /// <summary>The bucket of the request. It is null until it has been opened, and if there is none to open.</summary>
    public Bucket Bucket { get; private set; } = null!;

    /// <summary>The configuration of <see cref="Bucket"/>. It is null whenever that is.</summary>
    public BucketConfig Config { get; private set; } = null!;

    /// <summary>
    /// The longest retention that the request can set. It is known only if the bucket has object lock.
    /// </summary>
    public RetentionLimit MaxRetention { get; private set; }

    /// <summary>The store through which a request must change the catalog.</summary>
    public BucketStore CallerStore => Gateway.Store.WithConditions(ListCommitConditions());

    /// <summary>The action that <see cref="S3Authorizer.Authorize"/> has allowed, or null.</summary>
    public string? AuthorizedAction { get; set; }

    public string Key => Request.Key;

    public string? VersionId => S3Request.CheckVersionId(Request.GetQuery("versionId"));

    /// <summary>The version whose data is being read.</summary>
    public SourceVersion? Source { get; set; }

    /// <summary>Waits until the limits of the request's party let it start. That party is known after authentication.</summary>
    /// <exception cref="S3Exception">SlowDown.</exception>
    public ValueTask AdmitAsync() => AdmitAsync(WorkPrices.OfRequest(Request));

    /// <inheritdoc cref="AdmitAsync()"/>
    public async ValueTask AdmitAsync(Work work)
    {
        (PartyId party, UserRecord? limits) = await GetPartyAsync();
        bool hasWaited = await Meter.AdmitAsync(party, limits, work);
        if (hasWaited)
        {
            // Keys and policies may have changed while the request was waiting.
            await RefreshViewAsync();
            if (Authenticator.Credential is ICredential credential)
            {
                await credential.RequireValidAsync(View, Token);
            }
        }
    }

    /// <summary>
    /// Receives the part of the body that has the credentials, and waits until the address may have it parsed. That needs
    /// no place, so slow anonymous transfers cannot keep a user from identifying itself.
    /// </summary>
    public async Task ReceiveCredentialsAsync()
    {
        if (Meter.HasLargeHead)
        {
            await AdmitAsync(new Work(WorkPrices.Request));
        }

        await Body.PrefetchAsync();
        await Meter.WaitWithoutPlaceAsync(new Work(WorkPrices.Request));

        // The client has chosen how long that took, so keys and policies may have changed meanwhile.
        await RefreshViewAsync();
    }

    /// <summary>Charges the request's party for work, without waiting. Thread-safe.</summary>
    /// <param name="cost">A price from <see cref="WorkPrices"/>.</param>
    public void Charge(long cost) => Meter.Charge(new Work(cost));

    /// <summary>Opens the bucket that the request is addressed to.</summary>
    public async Task OpenAsync()
    {
        (Bucket, Config) = await OpenAsync(Request.Bucket, "x-amz-expected-bucket-owner");
        if (Config.HasObjectLock)
        {
            MaxRetention = RetentionLimit.From(await View.GetSettingsAsync(Token));
        }
    }

    /// <summary>Opens any bucket on behalf of this request, such as the source of a copy.</summary>
    /// <param name="ownerHeader">The header in which the client can name the expected owner.</param>
    public async Task<(Bucket Bucket, BucketConfig Config)> OpenAsync(string name, string ownerHeader)
    {
        BucketRecord record = await View.FindBucketAsync(name, Token) ?? throw S3Catalog.CreateNoSuchBucket(name);
        bool isSuspended = Gateway.Store.Catalog.IsSuspended(record);
        Require(!isSuspended, AccessDenied, "The bucket is suspended until an administrator has reviewed it.");
        S3Authorizer.RefuseFormerOwner(record, User);

        UserRecord? owner = await View.FindUserAsync(record.Owner, Token);
        S3Authorizer.CheckBucketOwner(record, owner, expectedOwner: Request[ownerHeader]);

        Bucket bucket = Gateway.Store.Open(record, owner, Meter.Buffers, readAt: _viewedAt);
        bucket.Credential = Authenticator.Credential;
        BucketConfig config = BucketConfig.Of(record);
        if (config.Problems.Count > 0)
        {
            Gateway.ReportInvalidDocuments(config);
        }

        return (bucket, config);
    }

    /// <summary>Returns what the request's authorization rests on.</summary>
    public List<CommitCondition> ListCommitConditions()
    {
        List<CommitCondition> conditions = [];
        if (Authenticator.Credential is ICredential credential)
        {
            conditions.Add(new CredentialCondition(credential));
        }

        if (Config is not null)
        {
            conditions.Add(new BucketAccessCondition(Config.Record, later => S3Authorizer.AuthorizeAgain(this, later)));
        }

        return conditions;
    }

    /// <summary>Makes <see cref="View"/> include the changes up to now.</summary>
    public async Task RefreshViewAsync()
    {
        long startedAt = Gateway.Store.Time.GetTimestamp();
        View = await Gateway.Store.Catalog.GetViewAsync().WaitAsync(Token);
        _viewedAt = startedAt;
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

    /// <summary>Gives up the right that <see cref="ReserveMemoryAsync"/> has obtained.</summary>
    public void ReleaseMemory()
    {
        _reservation?.Dispose();
        _reservation = null;
    }

    /// <summary>Finds the version that the request names, and authorizes an action on it.</summary>
    public async Task<ObjectRecord> GetObjectAsync(string action)
    {
        string key = Key;
        string? versionId = VersionId;
        ObjectRecord? version = await Bucket.ConfirmAsync(Bucket.FindAsync(key, versionId, Token), Token);
        return S3Authorizer.AuthorizeObject(this, Config, key, versionId, version, action);
    }

    /// <summary>Waits until this request may use megabytes of memory. It keeps that right until it ends.</summary>
    /// <param name="documentBytes">The greatest length of the request's document, or 0 for a listing.</param>
    public async Task ReserveMemoryAsync(long documentBytes = 0)
    {
        if (_reservation is not null)
        {
            return;
        }

        (PartyId party, _) = await GetPartyAsync();
        _reservation = await Gateway.LargeRequests.AdmitAsync(party.IsUser ? party.Name : "", documentBytes, Token);

        // The party's earlier large requests may have been charged only after this one was admitted.
        await Meter.WaitForTurnAsync();

        // A client can prolong the wait with other requests, until after its key has been removed.
        await S3Authorizer.RevalidateAsync(this, bodyBytes: 0);
    }

    public void Dispose()
    {
        _reservation?.Dispose();
        Body.Dispose();
    }

    /// <summary>Returns whom the request is charged to, and the record that has the limits of that party, if any.</summary>
    private async ValueTask<(PartyId Party, UserRecord? Limits)> GetPartyAsync()
    {
        if (User is null)
        {
            return (Meter.Address, null);
        }

        // A user cannot escape its limits, or multiply its share, by assuming roles.
        AccessKeyRecord? key = await Authenticator.FindPermanentKeyAsync();
        string name = key?.User ?? User;
        UserRecord? record = await View.FindUserAsync(name, Token);
        return (new PartyId($"user {name}", IsUser: true), record);
    }

    public readonly record struct SourceVersion(Bucket Bucket, string Key, string Id);
}
