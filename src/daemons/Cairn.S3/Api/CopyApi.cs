using Cairn.Buckets.Index;
using Cairn.S3.Config;
using Google.Protobuf;

namespace Cairn.S3.Api;

/// <summary>Copies objects and parts. The data is copied too, so that no blob ever has two owners.</summary>
internal sealed class CopyApi(S3Call call, Bucket bucket, string key, ObjectRecord version, byte[]? cipherKey)
{
    private ObjectRecord Version => version;

    private bool IsTarget => bucket.Record.Id == call.Config.Record.Id && key == call.Key;

    public static async Task CopyObjectAsync(S3Call call)
    {
        bool replacesMetadata = IsReplaced(call, "x-amz-metadata-directive"),
            replacesTags = IsReplaced(call, "x-amz-tagging-directive");
        CopyApi source = await OpenAsync(call, IdentifySource(call));
        if (!replacesTags)
        {
            call.Request.Headers.Remove("x-amz-tagging");
            call.NewTags = [.. source.Version.Tags];
        }

        if (!replacesMetadata)
        {
            SupplyMetadataToPolicies(call, source.Version);
        }

        ObjectRecord attributes = await ObjectAttributes.FromRequestAsync(call);
        string? algorithm = S3Checksum.ParseAlgorithm(call.Request["x-amz-checksum-algorithm"]);
        Require(
            !source.IsTarget
                || replacesMetadata
                || replacesTags
                || (attributes.Encryption ?? source.Version.Encryption) is not null
                || (algorithm ?? call.Request["x-amz-storage-class"]) is not null
                || call.Request["x-amz-copy-source"]!.Contains('?', StringComparison.Ordinal),
            InvalidRequest,
            "An object can be copied to itself only to change its metadata, tags, checksum or encryption."
        );
        if (!replacesMetadata)
        {
            attributes.Headers.Clear();
            attributes.Headers.Add(source.Version.Headers);
        }

        byte[]? targetKey = await ObjectEncryption.GetKeyAsync(call, attributes.Encryption);
        Preconditions conditions = Preconditions.Parse(call.Request);
        ObjectRecord created = await source.CopyAsync(
            0,
            source.Version.Size,
            algorithm ?? source.Version.Checksum?.Algorithm,
            attributes.Encryption,
            targetKey,
            (payload, describe) =>
                call.Bucket.PutAsync(
                    call.Key,
                    payload,
                    () =>
                    {
                        (attributes.Etag, attributes.Checksum) = describe();
                        return ObjectAttributes.ApplyDefaultRetention(call, attributes);
                    },
                    conditions.CheckWrite,
                    call.Token
                )
        );
        ObjectAttributes.DescribeVersion(call, created);
        await call.WriteAsync(
            Element(
                "CopyObjectResult",
                Describe(created.Etag, created.ModifiedMs),
                ObjectAttributes.DescribeChecksum(created)
            )
        );
    }

    public static async Task CopyPartAsync(S3Call call)
    {
        SourceName name = IdentifySource(call);
        (ObjectRecord template, int number, byte[]? targetKey) = await MultipartApi.OpenPartAsync(call);
        CopyApi source = await OpenAsync(call, name);
        (long first, long last) = (0, source.Version.Size - 1);
        if (call.Request["x-amz-copy-source-range"] is { } range)
        {
            (first, last) = range.Split('=', '-') is ["bytes", var from, var to]
                ? (TryParseNumber(from) ?? -1, TryParseNumber(to) ?? -1)
                : (-1, -1);
            Require(first >= 0 && last >= first, InvalidArgument, "x-amz-copy-source-range must be bytes=FIRST-LAST.");
            Require(last < source.Version.Size, InvalidRange, $"The source has only {source.Version.Size} bytes.");
        }

        PartRecord part = await source.CopyAsync(
            first,
            last - first + 1,
            template.Checksum?.Algorithm,
            template.Encryption,
            targetKey,
            (payload, describe) =>
                call.Bucket.Uploads.PutPartAsync(call.Key, template.Id, number, payload, describe, call.Token)
        );
        await call.WriteAsync(
            Element(
                "CopyPartResult",
                Describe(part.Etag, part.ModifiedMs),
                template.Checksum is null
                    ? null
                    : Element($"Checksum{part.ChecksumAlgorithm}", part.Blob.Checksum.ToBase64())
            )
        );
    }

    private static XElement[] Describe(string etag, long modifiedMs) =>
        [Element("ETag", $"\"{etag}\""), Element("LastModified", FormatIsoTime(modifiedMs / 1000 * 1000))];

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
            call.PolicyValues[$"s3:{header.Name}"] = header.Value;
        }
    }

    /// <summary>
    /// Parses the name of the source, and supplies it to policies. This must precede every authorization.
    /// </summary>
    private static SourceName IdentifySource(S3Call call)
    {
        string[] parts = call.Request["x-amz-copy-source"]!.Split("?versionId=", 2);
        string path = Unescape(parts[0]);
        Require(
            (path is ['/', .. var rest] ? rest : path).Split('/', 2) is [_, _],
            InvalidArgument,
            "The copy source must be BUCKET/KEY."
        );
        string[] names = (path[0] == '/' ? path[1..] : path).Split('/', 2);
        string key = S3Request.CheckKey(names[1]);
        string? id = S3Request.CheckVersionId(parts is [_, var text] ? text : null);

        // A policy sees the source in one spelling, however it was encoded.
        call.PolicyValues[ConditionKeys.CopySource] = $"{names[0]}/{key}";
        return new SourceName(names[0], key, id);
    }

    /// <summary>Finds the source, and checks that the caller may read it.</summary>
    private static async Task<CopyApi> OpenAsync(S3Call call, SourceName name)
    {
        (string bucketName, string key, string? id) = name;
        (Bucket bucket, BucketConfig config) = await call.OpenAsync(bucketName, "x-amz-source-expected-bucket-owner");
        ObjectRecord version = call.Authorize(
            config,
            key,
            id,
            await bucket.FindAsync(key, id, call.Token),
            "GetObject",
            AccessControlList.Read
        );
        if (
            version.Tags.Count > 0
            && call.Request["x-amz-tagging-directive"] != "REPLACE"
            && call.Request.GetQuery("uploadId") is null
        )
        {
            call.Authorize(config, key, id, version, "GetObjectTagging", null);
        }

        call.Source = (bucket, key, version.Id);
        Preconditions.Parse(call.Request, "x-amz-copy-source-").CheckExisting(version);
        call.SetHeader(
            "x-amz-copy-source-version-id",
            config.Record.Versioning == Versioning.Unversioned ? null : version.GetVersionId()
        );
        return new(
            call,
            bucket,
            key,
            version,
            await ObjectEncryption.GetKeyAsync(call, version.Encryption, ObjectEncryption.SourcePrefix)
        );
    }

    private async Task<T> CopyAsync<T>(
        long offset,
        long length,
        string? algorithm,
        EncryptionRecord? encryption,
        byte[]? targetKey,
        Func<Payload, Func<(string, ChecksumRecord)>, Task<T>> store
    )
    {
        Require(
            length <= ObjectAttributes.MaxPutBytes,
            InvalidRequest,
            "One request can copy 5 GiB. Use a multipart upload."
        );
        await call.Bucket.LimitLengthAsync(call.Key, length, length, call.Token);
        using S3Checksum md5 = new("MD5"),
            checksum = new(algorithm ?? S3Checksum.Default);
        await using IAsyncEnumerator<ReadOnlyMemory<byte>> chunks = bucket
            .ReadAsync(await bucket.GetBlobsAsync(version.Content, call.Token), offset, length, cipherKey, call.Token)
            .GetAsyncEnumerator();
        Lazy<(string, ChecksumRecord)> digests = new(() =>
            (
                ObjectEncryption.GetETag(md5.Finish(), encryption, targetKey),
                new() { Algorithm = checksum.Algorithm, Value = ByteString.CopyFrom(checksum.Finish()) }
            )
        );
        return await call.KeepAliveAsync(
            store(new Payload(new CopyStream(chunks, md5, checksum), length, targetKey), () => digests.Value)
        );
    }

    private sealed record SourceName(string Bucket, string Key, string? VersionId);
}
