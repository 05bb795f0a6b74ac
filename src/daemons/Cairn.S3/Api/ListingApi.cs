using System.Buffers.Text;
using System.Text;
using System.Text.Unicode;
using Cairn.Buckets.Index;
using Cairn.S3.Config;
using Cairn.S3.Limits;

namespace Cairn.S3.Api;

/// <summary>The listings of buckets, objects, versions and uploads.</summary>
internal static class ListingApi
{
    private const int MaxKeys = 1000;
    private const int MaxBuckets = 10_000;
    private const int MaxParameterBytes = 1536;

    /// <summary>Serves ListBuckets, which returns one page of the buckets that the caller can see.</summary>
    public static async Task ListBucketsAsync(S3Call call)
    {
        string user = VisibleBuckets.GetOwner(call);
        int max = Math.Max(call.Request.GetLimit("max-buckets", MaxBuckets), 1);
        string prefix = GetText(call, "prefix");
        string after = ParseToken(call);

        // One bucket more than the page can hold shows whether the listing continues.
        List<ReferenceRecord> buckets = await VisibleBuckets.ListAsync(call, prefix, after, max + 1);
        string? nextToken = buckets.Count > max ? FormatToken(buckets[max - 1].Name) : null;

        Func<string, XElement[]> describeUser = await S3Users.DescribeAsync(call, [user]);
        XElement result = Element(
            "ListAllMyBucketsResult",
            Element("Owner", describeUser(user)),
            Element("Buckets", buckets.Take(max).Select(DescribeBucket)),
            Optional("ContinuationToken", nextToken),
            Optional("Prefix", prefix)
        );
        await call.Response.WriteAsync(result);
    }

    public static async Task ListObjectsAsync(S3Call call)
    {
        S3Authorizer.AuthorizeListing(call, "ListBucket");
        bool isV2 = call.Request.GetQuery("list-type") == "2";
        string after = isV2 ? GetV2Start(call) : GetText(call, "marker");

        ListingFormatter page = await ReadAsync(call, ListingKind.Objects, "max-keys", after, afterId: "");
        await call.Response.WriteAsync(isV2 ? page.FormatObjectsV2() : page.FormatObjectsV1());
    }

    public static async Task ListVersionsAsync(S3Call call)
    {
        S3Authorizer.AuthorizeListing(call, "ListBucketVersions");
        string afterKey = GetText(call, "key-marker");
        string afterId = GetText(call, "version-id-marker");
        Require(
            afterId == "" || (afterKey != "" && VersionRules.IsValidId(afterId)),
            InvalidArgument,
            "The version ID marker is invalid, or lacks a key marker."
        );

        ListingFormatter page = await ReadAsync(call, ListingKind.Versions, "max-keys", afterKey, afterId);
        await call.Response.WriteAsync(page.FormatVersions());
    }

    public static async Task ListUploadsAsync(S3Call call)
    {
        S3Authorizer.AuthorizeListing(call, "ListBucketMultipartUploads");
        string afterKey = GetText(call, "key-marker");
        string afterId = GetText(call, "upload-id-marker");

        ListingFormatter page = await ReadAsync(call, ListingKind.Uploads, "max-uploads", afterKey, afterId);
        await call.Response.WriteAsync(page.FormatUploads());
    }

    /// <summary>Returns the continuation token with which a listing resumes after a name.</summary>
    public static string FormatToken(string key) => Base64Url.EncodeToString(Encoding.UTF8.GetBytes(key));

    private static XElement DescribeBucket(ReferenceRecord bucket) =>
        Element("Bucket", Element("Name", bucket.Name), Element("CreationDate", FormatIsoTime(bucket.CreatedMs)));

    /// <summary>Returns a query parameter, or an empty string if it is missing.</summary>
    private static string GetText(S3Call call, string name)
    {
        string text = call.Request.GetQuery(name) ?? "";
        if (Encoding.UTF8.GetByteCount(text) > MaxParameterBytes)
        {
            throw new S3Exception(InvalidArgument, $"The parameter {name} is too long.");
        }

        return text;
    }

    /// <summary>Returns the key after which ListObjectsV2 starts. A continuation token overrides start-after.</summary>
    private static string GetV2Start(S3Call call)
    {
        string resumed = ParseToken(call);
        return resumed != "" ? resumed : GetText(call, "start-after");
    }

    /// <returns>The name in the continuation token, or an empty string if the request has no token.</returns>
    private static string ParseToken(S3Call call)
    {
        const string Message = "The continuation token is invalid.";
        string token = GetText(call, "continuation-token");
        Require(Base64Url.IsValid(token), InvalidArgument, Message);

        byte[] key = Base64Url.DecodeFromChars(token);
        Require(Utf8.IsValid(key) && !key.Contains((byte)0), InvalidArgument, Message);
        return Encoding.UTF8.GetString(key);
    }

    /// <summary>Reads one page of a listing, and the display names of the users that it mentions.</summary>
    private static async Task<ListingFormatter> ReadAsync(
        S3Call call,
        ListingKind kind,
        string limitParameter,
        string afterKey,
        string afterId
    )
    {
        Require(
            call.Request.GetQuery("encoding-type") is null or "url",
            InvalidArgument,
            "The encoding type must be url."
        );
        int max = call.Request.GetLimit(limitParameter, MaxKeys);
        string prefix = GetText(call, "prefix");
        string delimiter = GetText(call, "delimiter");
        ListingQuery query = new(kind, max, prefix, delimiter, afterKey, afterId);

        BucketListing page = await ListingReader.ReadAsync(call, query);
        call.Charge(page.Items.Count * WorkPrices.ListedEntry);

        IEnumerable<string> users = GetUsers(call.Config, page).Where(static user => user != "");
        Func<string, XElement[]> describeUser = await S3Users.DescribeAsync(call, users);
        return new ListingFormatter(call, query, page, describeUser);
    }

    /// <summary>
    /// Returns the owner and the initiator of each entry. Only uploads have an initiator that is not empty.
    /// </summary>
    private static IEnumerable<string> GetUsers(BucketConfig config, BucketListing page)
    {
        foreach (ListedItem item in page.Items)
        {
            if (item.Object is not null)
            {
                yield return config.GetOwner(item.Object);
                yield return item.Initiator;
            }
        }
    }
}
