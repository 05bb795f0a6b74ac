namespace Cairn.S3.Limits;

/// <summary>
/// The prices by which a busy gateway is shared. The unit is a microsecond of CPU time on a slow core, in the gateway and
/// the OSDs together. The prices of reads and writes follow from docs/performance.md.
/// </summary>
/// <remarks>
/// Small reads and writes have their actual price. Everything else has about twice that, because an estimate that is too
/// low would let a client take more than its share by choosing that kind of work.
/// </remarks>
internal static class WorkPrices
{
    public const long Request = 1000;

    /// <summary>An error is thrown as an exception, and may follow a read of the catalog that is not cached.</summary>
    public const long Failure = 1000;

    public const long TlsHandshake = 4000;

    /// <summary>Data that is not stored in the index takes two more writes, and later its garbage collection.</summary>
    public const long StoredBlob = 15_000;

    public const long ListedEntry = 100;

    /// <summary>A listing can need a read for each common prefix, and many for the shards that it finds empty.</summary>
    public const long ShardRead = 2000;

    public const long DeletedKey = 6000;

    private const long Write = 3000;

    private const long IdentityToken = 4000;

    /// <summary>A change of the catalog also makes every gateway read its records again.</summary>
    private const long CatalogChange = 100_000;

    private const long BucketListing = 20_000;

    /// <summary>This is the price of each piece of a body, which a client can make as small as it likes.</summary>
    private const long Read = 20;

    private const long ReceivedMebibyte = 56_000;
    private const long SentMebibyte = 18_000;
    private const long DocumentMebibyte = 200_000;
    private const long PolicyStepsPerUnit = 50;
    private const long Mebibyte = 1 << 20;

    /// <summary>The token of an identity provider is parsed, and its signature is verified.</summary>
    public static Work OfTokenExchange => new(Request + IdentityToken, Requests: 1);

    /// <summary>Returns what is known about the work of a request before it starts.</summary>
    public static Work OfRequest(S3Request request)
    {
        bool isRead = request.Method is "GET" or "HEAD" or "OPTIONS";
        bool isForService = request.Bucket == "";
        if (isRead)
        {
            return new Work(isForService ? BucketListing : Request, Requests: 1);
        }

        // A POST to a bucket uploads or deletes objects. Any other write without a key changes a configuration.
        bool isChange = request.Key == "" && request.Method != "POST";
        if (isChange)
        {
            return new Work(CatalogChange, Requests: 1, Changes: 1);
        }

        return new Work(Request + Write, Requests: 1);
    }

    /// <summary>Returns the work of a signed request for IAM or STS.</summary>
    public static Work OfQuery(string service, string action)
    {
        if (service == "sts")
        {
            return new Work(Request + Write, Requests: 1);
        }

        bool isRead = action.HasPrefix("Get") || action.HasPrefix("List");
        return isRead ? new Work(BucketListing, Requests: 1) : new Work(CatalogChange, Requests: 1, Changes: 1);
    }

    public static Work OfReceiving(long bytes) => new(Read + (bytes * ReceivedMebibyte / Mebibyte), bytes);

    public static Work OfSending(long bytes) => new(bytes * SentMebibyte / Mebibyte, bytes);

    public static Work OfCopying(long bytes) => new(bytes * (SentMebibyte + ReceivedMebibyte) / Mebibyte, bytes);

    /// <summary>Returns the price of parsing or formatting text, such as XML, a policy or the headers.</summary>
    public static long OfText(long bytes) => bytes * DocumentMebibyte / Mebibyte;

    /// <param name="steps">The number of characters that were compared, or of steps that take about as long.</param>
    public static long OfPolicy(long steps) => steps / PolicyStepsPerUnit;
}
