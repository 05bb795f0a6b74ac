using Cairn.Buckets.Index;
using Cairn.Common;

namespace Cairn.S3.Api;

/// <summary>Formats one page of a bucket's listing as the document that each listing operation returns.</summary>
/// <param name="describeUser">Returns the ID and the display name of a user that the page mentions.</param>
internal sealed class ListingFormatter(
    S3Call call,
    ListingQuery query,
    BucketListing page,
    Func<string, XElement[]> describeUser
)
{
    /// <summary>The item after which the next page starts, or null if this page is the last.</summary>
    private ListedItem? Last => page.IsTruncated ? page.Items[^1] : null;

    /// <summary>The versions or uploads, without the common prefixes.</summary>
    private IEnumerable<ListedItem> Entries => page.Items.Where(static item => item.Object is not null);

    public XElement FormatObjectsV1()
    {
        XElement?[] position = [Element("Marker", Encode(query.AfterKey)), Optional("NextMarker", Encode(Last?.Key))];
        IEnumerable<XElement> entries = Entries.Select(item => DescribeObject("Contents", item, hasOwner: true));
        return FormatPage("ListBucketResult", "Name", "MaxKeys", position, entries);
    }

    public XElement FormatObjectsV2()
    {
        string? token = call.Request.GetQuery("continuation-token");
        string? nextToken = Last is null ? null : ListingApi.FormatToken(Last.Key);
        XElement?[] position =
        [
            Element("KeyCount", page.Items.Count),
            Optional("StartAfter", Encode(call.Request.GetQuery("start-after"))),
            token is null ? null : Element("ContinuationToken", token),
            Optional("NextContinuationToken", nextToken),
        ];

        bool hasOwner = call.Request.GetQuery("fetch-owner") == "true";
        IEnumerable<XElement> entries = Entries.Select(item => DescribeObject("Contents", item, hasOwner));
        return FormatPage("ListBucketResult", "Name", "MaxKeys", position, entries);
    }

    public XElement FormatVersions()
    {
        // The marker is the internal ID, which also works for a null version, even after the client has deleted it.
        XElement?[] position =
        [
            Element("KeyMarker", Encode(query.AfterKey)),
            Element("VersionIdMarker", query.AfterId),
            Optional("NextKeyMarker", Encode(Last?.Key)),
            Optional("NextVersionIdMarker", Last?.Object?.Id),
        ];
        return FormatPage("ListVersionsResult", "Name", "MaxKeys", position, Entries.Select(DescribeVersion));
    }

    public XElement FormatUploads()
    {
        XElement?[] position =
        [
            Element("KeyMarker", Encode(query.AfterKey)),
            Element("UploadIdMarker", query.AfterId),
            Optional("NextKeyMarker", Encode(Last?.Key)),
            Optional("NextUploadIdMarker", Last?.Object?.Id),
        ];
        IEnumerable<XElement> entries = Entries.Select(DescribeUpload);
        return FormatPage("ListMultipartUploadsResult", "Bucket", "MaxUploads", position, entries);
    }

    /// <summary>Builds the document of a listing. The operations differ in the names of some elements.</summary>
    /// <param name="position">The elements that say where this page starts and where the next one does.</param>
    private XElement FormatPage(
        string root,
        string bucketElement,
        string limitElement,
        XElement?[] position,
        IEnumerable<XElement> entries
    )
    {
        IEnumerable<ListedItem> commonPrefixes = page.Items.Where(static item => item.Object is null);
        return Element(
            root,
            Element(bucketElement, call.Request.Bucket),
            Element("Prefix", Encode(query.Prefix)),
            position,
            Element(limitElement, query.Max),
            Optional("Delimiter", Encode(query.Delimiter)),
            Optional("EncodingType", call.Request.GetQuery("encoding-type")),
            Element("IsTruncated", page.IsTruncated),
            entries,
            commonPrefixes.Select(DescribeCommonPrefix)
        );
    }

    /// <summary>Describes a listed version. A delete marker has no data, so it has no ETag, size or checksum.</summary>
    private XElement DescribeObject(string elementName, ListedItem item, bool hasOwner)
    {
        Invariant.Require(item.Object is not null, "the item is not a common prefix");
        ObjectRecord version = item.Object;
        XElement result = new(elementName);
        result.Add(Element("Key", Encode(item.Key)));
        result.Add(Element("LastModified", FormatIsoSeconds(version.ModifiedMs)));

        if (!version.IsDeleteMarker)
        {
            result.Add(Element("ETag", $"\"{version.Etag}\""));
            result.Add(Element("Size", version.Size));
            result.Add(Element("StorageClass", ObjectAttributes.StorageClass));
            result.Add(ObjectAttributes.DescribeAlgorithm(version.Checksum));
        }

        if (hasOwner)
        {
            result.Add(DescribeOwner(version));
        }

        return result;
    }

    private XElement DescribeVersion(ListedItem item)
    {
        ObjectRecord version = item.Object!;
        XElement result = DescribeObject(version.IsDeleteMarker ? "DeleteMarker" : "Version", item, hasOwner: true);
        result.Add(Element("VersionId", version.GetVersionId()));
        result.Add(Element("IsLatest", item.IsLatest));
        return result;
    }

    private XElement DescribeUpload(ListedItem item)
    {
        ObjectRecord template = item.Object!;
        return Element(
            "Upload",
            Element("Key", Encode(item.Key)),
            Element("UploadId", template.Id),
            Element("Initiator", describeUser(item.Initiator)),
            DescribeOwner(template),
            Element("StorageClass", ObjectAttributes.StorageClass),
            Element("Initiated", FormatIsoTime(template.ModifiedMs)),
            ObjectAttributes.DescribeAlgorithm(template.Checksum)
        );
    }

    private XElement DescribeCommonPrefix(ListedItem item) =>
        Element("CommonPrefixes", Element("Prefix", Encode(item.Key)));

    private XElement DescribeOwner(ObjectRecord version) =>
        Element("Owner", describeUser(call.Config.GetOwner(version)));

    /// <summary>Percent-encodes a key if the request asks for that.</summary>
    private string? Encode(string? text) =>
        text is null || call.Request.GetQuery("encoding-type") is null ? text : EscapePath(text);
}
