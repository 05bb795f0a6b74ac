namespace Cairn.S3.Api;

/// <summary>Copies objects and parts. The data is copied too, so that no blob ever has two owners.</summary>
internal static class CopyApi
{
    /// <summary>
    /// Serves CopyObject. The copy inherits the metadata and the tags of its source, unless the request replaces them.
    /// </summary>
    public static async Task CopyObjectAsync(S3Call call)
    {
        bool inheritsMetadata = !IsReplaced(call, "x-amz-metadata-directive");
        bool inheritsTags = !IsReplaced(call, "x-amz-tagging-directive");
        CopySource.Name sourceName = CopySource.Identify(call);
        CopySource source = await CopySource.OpenAsync(call, sourceName);

        // Policies can test the inherited tags and metadata, so they get them before the write is authorized.
        if (inheritsTags)
        {
            call.Request.Headers.Remove("x-amz-tagging");
            call.PolicyContext.NewTags = [.. source.Version.Tags];
        }

        if (inheritsMetadata)
        {
            SupplyMetadataToPolicies(call, source.Version);
        }

        // This authorizes the write. The result takes its tags from NewTags, and its metadata from the request's
        // headers.
        ObjectRecord attributes = await ObjectAttributes.FromRequestAsync(call);
        string? checksumAlgorithm = S3Checksum.ParseAlgorithm(call.Request["x-amz-checksum-algorithm"]);

        // S3 refuses to copy an object onto itself if that would change nothing.
        if (source.IsTarget && inheritsMetadata && inheritsTags)
        {
            RequireSelfCopyChangesSomething(call.Request, source.Version, attributes, checksumAlgorithm);
        }

        if (inheritsMetadata)
        {
            attributes.Headers.Clear();
            attributes.Headers.Add(source.Version.Headers);
        }

        ObjectRecord created = await StoreCopyAsync(call, source, attributes, checksumAlgorithm);
        await RespondWithCopyAsync(call, created);
    }

    /// <summary>Serves UploadPartCopy, which stores a range of an existing object as a part of an upload.</summary>
    public static async Task CopyPartAsync(S3Call call)
    {
        // Policies can test the source's name, so it is identified before OpenPartAsync authorizes the write.
        CopySource.Name sourceName = CopySource.Identify(call);
        MultipartApi.PartTarget target = await MultipartApi.OpenPartAsync(call);
        CopySource source = await CopySource.OpenAsync(call, sourceName);
        (long offset, long length) = ParseSourceRange(call.Request, source.Version.Size);

        // The part gets the checksum algorithm and the encryption with which the upload was started.
        ObjectRecord template = target.Template;
        PartRecord part = await source.CopyAsync(
            offset,
            length,
            template.Checksum?.Algorithm,
            template.Encryption,
            targetKey: target.CipherKey,
            store: StoreAsync
        );

        XElement result = Element(
            "CopyPartResult",
            Describe(part.Etag, part.ModifiedMs),
            MultipartApi.DescribePartChecksum(template, part)
        );
        await call.Response.WriteAsync(result);

        // CopyAsync calls this with the source's data. getDigests can be called once all of that data has been read.
        Task<PartRecord> StoreAsync(Payload payload, Func<(string ETag, ChecksumRecord Checksum)> getDigests) =>
            call.Bucket.Uploads.PutPartAsync(call.Key, template.Id, target.Number, payload, getDigests, call.Token);
    }

    private static async Task RespondWithCopyAsync(S3Call call, ObjectRecord created)
    {
        ObjectAttributes.DescribeVersion(call, created);
        XElement result = Element(
            "CopyObjectResult",
            Describe(created.Etag, created.ModifiedMs),
            ObjectAttributes.DescribeChecksum(created)
        );
        await call.Response.WriteAsync(result);
    }

    /// <summary>
    /// Refuses to copy an object to itself with the same metadata and tags, unless something else can change.
    /// </summary>
    private static void RequireSelfCopyChangesSomething(
        S3Request request,
        ObjectRecord source,
        ObjectRecord attributes,
        string? checksumAlgorithm
    )
    {
        bool involvesEncryption = attributes.Encryption is not null || source.Encryption is not null;
        bool setsStorageClass = request["x-amz-storage-class"] is not null;
        bool namesVersion = request["x-amz-copy-source"]!.Contains('?', StringComparison.Ordinal);
        Require(
            involvesEncryption || checksumAlgorithm is not null || setsStorageClass || namesVersion,
            InvalidRequest,
            "An object can be copied to itself only to change its metadata, tags, checksum or encryption."
        );
    }

    /// <summary>
    /// Writes the entire source to the key of the request. Unless a checksum algorithm is given, the copy keeps that of
    /// its source.
    /// </summary>
    /// <returns>The new version.</returns>
    private static async Task<ObjectRecord> StoreCopyAsync(
        S3Call call,
        CopySource source,
        ObjectRecord attributes,
        string? checksumAlgorithm
    )
    {
        byte[]? targetKey = await ObjectEncryption.GetKeyAsync(call, attributes.Encryption);
        Preconditions conditions = Preconditions.Parse(call.Request);
        return await source.CopyAsync(
            offset: 0,
            length: source.Version.Size,
            checksumAlgorithm ?? source.Version.Checksum?.Algorithm,
            attributes.Encryption,
            targetKey,
            store: (payload, getDigests) => PutObjectAsync(call, attributes, conditions, payload, getDigests)
        );
    }

    /// <summary>Stores a payload as a new version of the request's key.</summary>
    /// <param name="getDigests">Returns the ETag and the checksum, once the payload has been read.</param>
    private static Task<ObjectRecord> PutObjectAsync(
        S3Call call,
        ObjectRecord attributes,
        Preconditions conditions,
        Payload payload,
        Func<(string ETag, ChecksumRecord Checksum)> getDigests
    )
    {
        return call.Bucket.PutAsync(call.Key, payload, CompleteAttributes, conditions.CheckWrite, call.Token);

        // The bucket calls this function after it has read the payload.
        ObjectRecord CompleteAttributes()
        {
            (attributes.Etag, attributes.Checksum) = getDigests();
            return ObjectAttributes.ApplyDefaultRetention(call, attributes);
        }
    }

    /// <summary>Parses x-amz-copy-source-range. Without that header, the range is the entire source.</summary>
    private static (long Offset, long Length) ParseSourceRange(S3Request request, long size)
    {
        string? header = request["x-amz-copy-source-range"];
        if (header is null)
        {
            return (0, size);
        }

        (long first, long last) = ParseInclusiveRange(header);
        Require(last < size, InvalidRange, $"The source has only {size} bytes.");
        return (first, last - first + 1);
    }

    /// <summary>Parses bytes=FIRST-LAST, and refuses any other form.</summary>
    private static (long First, long Last) ParseInclusiveRange(string header)
    {
        if (header.Split('=', '-') is ["bytes", var firstText, var lastText])
        {
            long? first = TryParseNumber(firstText);
            long? last = TryParseNumber(lastText);
            if (first is not null && last is not null && last.Value >= first.Value)
            {
                return (first.Value, last.Value);
            }
        }

        throw new S3Exception(InvalidArgument, "x-amz-copy-source-range must be bytes=FIRST-LAST.");
    }

    private static XElement[] Describe(string etag, long modifiedMs) =>
        [Element("ETag", $"\"{etag}\""), Element("LastModified", FormatIsoSeconds(modifiedMs))];

    private static bool IsReplaced(S3Call call, string header) =>
        call.Request[header] switch
        {
            null or "COPY" => false,
            "REPLACE" => true,
            _ => throw new S3Exception(InvalidArgument, $"{header} must be COPY or REPLACE."),
        };

    /// <summary>
    /// Policies must see the metadata that the copy inherits, and not that of the request, which is discarded.
    /// </summary>
    private static void SupplyMetadataToPolicies(S3Call call, ObjectRecord source)
    {
        string[] discarded = [.. call.Request.Headers.Keys.Where(ObjectAttributes.IsStoredHeader)];
        foreach (string name in discarded)
        {
            call.Request.Headers.Remove(name);
        }

        foreach (Pair header in source.Headers)
        {
            call.PolicyContext.Values[$"s3:{header.Name}"] = header.Value;
        }
    }
}
