using System.Buffers.Text;
using System.Text;
using System.Text.Unicode;
using Cairn.Buckets.Index;
using Cairn.S3.Config;

namespace Cairn.S3.Api;

/// <summary>The listings of buckets, objects, versions and uploads.</summary>
internal sealed class ListingApi(S3Call call, ListingQuery query, BucketListing page, Func<string, XElement[]> describe)
{
    private const int MaxKeys = 1000;

    private ListedItem? Last => page.IsTruncated ? page.Items[^1] : null;

    private IEnumerable<ListedItem> Entries => page.Items.Where(static item => item.Object is not null);

    public static async Task ListBucketsAsync(S3Call call)
    {
        Require(call.User is not null, AccessDenied, "An anonymous request cannot list buckets.");
        int max = Math.Max(call.Request.GetLimit("max-buckets", 10_000), 1);
        string prefix = GetText(call, "prefix");
        List<ReferenceRecord> buckets = await call
            .Gateway.Store.Catalog.ListOwnedAsync(call.User, ParseToken(call), call.Token)
            .Where(bucket => bucket.Name.HasPrefix(prefix))
            .Take(max + 1)
            .ToListAsync(call.Token);
        await call.WriteAsync(
            Element(
                "ListAllMyBucketsResult",
                Element("Owner", (await call.DescribeUsersAsync([call.User]))(call.User)),
                Element(
                    "Buckets",
                    buckets
                        .Take(max)
                        .Select(static bucket =>
                            Element(
                                "Bucket",
                                Element("Name", bucket.Name),
                                Element("CreationDate", FormatIsoTime(bucket.CreatedMs))
                            )
                        )
                ),
                Optional("ContinuationToken", buckets.Count > max ? FormatToken(buckets[max - 1].Name) : null),
                Optional("Prefix", prefix)
            )
        );
    }

    public static async Task ListObjectsAsync(S3Call call)
    {
        Authorize(call, "ListBucket");
        bool isV2 = call.Request.GetQuery("list-type") == "2";
        string after =
            isV2 && ParseToken(call) is [_, ..] resumed ? resumed : GetText(call, isV2 ? "start-after" : "marker");
        ListingApi listing = await ReadAsync(call, ListingKind.Objects, "max-keys", after, "");
        await listing.WriteObjectsAsync(isV2);
    }

    public static async Task ListVersionsAsync(S3Call call)
    {
        Authorize(call, "ListBucketVersions");
        string key = GetText(call, "key-marker"),
            id = GetText(call, "version-id-marker");
        Require(
            id == "" || (key != "" && VersionRules.IsValidId(id)),
            InvalidArgument,
            "The version ID marker is invalid, or lacks a key marker."
        );
        await (await ReadAsync(call, ListingKind.Versions, "max-keys", key, id)).WriteVersionsAsync();
    }

    public static async Task ListUploadsAsync(S3Call call)
    {
        Authorize(call, "ListBucketMultipartUploads");
        await (
            await ReadAsync(
                call,
                ListingKind.Uploads,
                "max-uploads",
                GetText(call, "key-marker"),
                GetText(call, "upload-id-marker")
            )
        ).WriteUploadsAsync();
    }

    private static void Authorize(S3Call call, string action)
    {
        foreach (string name in (string[])["prefix", "delimiter", "max-keys"])
        {
            if (call.Request.GetQuery(name) is { } value)
            {
                call.PolicyValues[$"s3:{name}"] = value;
            }
        }

        call.Authorize(action, AccessControlList.Read);
    }

    private static string GetText(S3Call call, string name) =>
        (call.Request.GetQuery(name) ?? "") is var text && Encoding.UTF8.GetByteCount(text) <= 1536
            ? text
            : throw new S3Exception(InvalidArgument, $"The parameter {name} is too long.");

    private static string FormatToken(string key) => Base64Url.EncodeToString(Encoding.UTF8.GetBytes(key));

    private static string ParseToken(S3Call call) =>
        GetText(call, "continuation-token") is var token
        && Base64Url.IsValid(token)
        && Base64Url.DecodeFromChars(token) is var key
        && Utf8.IsValid(key)
        && !key.Contains((byte)0)
            ? Encoding.UTF8.GetString(key)
            : throw new S3Exception(InvalidArgument, "The continuation token is invalid.");

    private static async Task<ListingApi> ReadAsync(
        S3Call call,
        ListingKind kind,
        string limit,
        string afterKey,
        string afterId
    )
    {
        Require(
            call.Request.GetQuery("encoding-type") is null or "url",
            InvalidArgument,
            "The encoding type must be url."
        );
        ListingQuery query = new(
            kind,
            call.Request.GetLimit(limit, MaxKeys),
            GetText(call, "prefix"),
            GetText(call, "delimiter"),
            afterKey,
            afterId
        );
        await call.ReserveMemoryAsync();
        BucketListing page = await call.Bucket.ListAsync(query, call.Token);
        return new(
            call,
            query,
            page,
            await call.DescribeUsersAsync(
                page.Items.Where(static item => item.Object is not null)
                    .SelectMany(item => (string[])[call.Config.GetOwner(item.Object!), item.Initiator])
                    .Where(static user => user != "")
            )
        );
    }

    private Task WriteObjectsAsync(bool isV2)
    {
        S3Request request = call.Request;
        bool hasOwner = !isV2 || request.GetQuery("fetch-owner") == "true";
        XElement?[] position = isV2
            ?
            [
                Element("KeyCount", page.Items.Count),
                Optional("StartAfter", Encode(request.GetQuery("start-after"))),
                request.GetQuery("continuation-token") is { } token ? Element("ContinuationToken", token) : null,
                Optional("NextContinuationToken", Last is null ? null : FormatToken(Last.Key)),
            ]
            : [Element("Marker", Encode(query.AfterKey)), Optional("NextMarker", Encode(Last?.Key))];
        return WriteAsync(
            "ListBucketResult",
            "Name",
            "MaxKeys",
            position,
            Entries.Select(item => Element("Contents", DescribeVersion(item, hasOwner)))
        );
    }

    private Task WriteVersionsAsync() =>
        WriteAsync(
            "ListVersionsResult",
            "Name",
            "MaxKeys",
            [
                Element("KeyMarker", Encode(query.AfterKey)),
                Element("VersionIdMarker", query.AfterId),
                Optional("NextKeyMarker", Encode(Last?.Key)),
                // The internal ID also works for a null version, and still does after the client has deleted it.
                Optional("NextVersionIdMarker", Last?.Object?.Id),
            ],
            Entries.Select(item =>
                Element(
                    item.Object!.IsDeleteMarker ? "DeleteMarker" : "Version",
                    DescribeVersion(item, hasOwner: true),
                    Element("VersionId", item.Object.GetVersionId()),
                    Element("IsLatest", item.IsLatest)
                )
            )
        );

    private Task WriteUploadsAsync() =>
        WriteAsync(
            "ListMultipartUploadsResult",
            "Bucket",
            "MaxUploads",
            [
                Element("KeyMarker", Encode(query.AfterKey)),
                Element("UploadIdMarker", query.AfterId),
                Optional("NextKeyMarker", Encode(Last?.Key)),
                Optional("NextUploadIdMarker", Last?.Object?.Id),
            ],
            Entries.Select(item =>
                Element(
                    "Upload",
                    Element("Key", Encode(item.Key)),
                    Element("UploadId", item.Object!.Id),
                    Element("Initiator", describe(item.Initiator)),
                    Element("Owner", describe(call.Config.GetOwner(item.Object))),
                    Element("StorageClass", ObjectAttributes.StorageClass),
                    Element("Initiated", FormatIsoTime(item.Object.ModifiedMs)),
                    ObjectAttributes.DescribeAlgorithm(item.Object.Checksum)
                )
            )
        );

    private Task WriteAsync(
        string root,
        string bucket,
        string limit,
        XElement?[] position,
        IEnumerable<XElement> entries
    ) =>
        call.WriteAsync(
            Element(
                root,
                Element(bucket, call.Request.Bucket),
                Element("Prefix", Encode(query.Prefix)),
                position,
                Element(limit, query.Max),
                Optional("Delimiter", Encode(query.Delimiter)),
                Optional("EncodingType", call.Request.GetQuery("encoding-type")),
                Element("IsTruncated", page.IsTruncated),
                entries,
                page.Items.Where(static item => item.Object is null)
                    .Select(item => Element("CommonPrefixes", Element("Prefix", Encode(item.Key))))
            )
        );

    private object?[] DescribeVersion(ListedItem item, bool hasOwner) =>
        [
            Element("Key", Encode(item.Key)),
            Element("LastModified", FormatIsoTime(item.Object!.ModifiedMs / 1000 * 1000)),
            item.Object.IsDeleteMarker
                ? null
                : (object[])
                    [
                        Element("ETag", $"\"{item.Object.Etag}\""),
                        Element("Size", item.Object.Size),
                        Element("StorageClass", ObjectAttributes.StorageClass),
                        ObjectAttributes.DescribeAlgorithm(item.Object.Checksum),
                    ],
            hasOwner ? Element("Owner", describe(call.Config.GetOwner(item.Object))) : null,
        ];

    private string? Encode(string? text) =>
        text is null || call.Request.GetQuery("encoding-type") is null ? text : EscapePath(text);
}
