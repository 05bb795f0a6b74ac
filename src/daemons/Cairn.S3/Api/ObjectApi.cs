using Cairn.Buckets.Index;
using Cairn.S3.Config;

namespace Cairn.S3.Api;

/// <summary>Reads, writes and deletes objects.</summary>
internal static class ObjectApi
{
    private const int MaxDeletions = 1000;

    public static async Task GetAsync(S3Call call)
    {
        S3Request request = call.Request;
        ObjectRecord version = await call.GetObjectAsync("GetObject", AccessControlList.Read);
        call.Source = (call.Bucket, call.Key, version.Id);
        Require(
            request[ObjectEncryption.Header] is null,
            InvalidArgument,
            $"{ObjectEncryption.Header} is only for writes."
        );
        byte[]? key = await ObjectEncryption.GetKeyAsync(call, version.Encryption);
        bool isModified = Preconditions.Parse(request).IsModified(version);
        ObjectAttributes.DescribeVersion(call, version);
        call.SetHeader("last-modified", FormatHttpTime(version.ModifiedMs));
        if (!isModified)
        {
            call.SetHeader(
                "cache-control",
                version.Headers.FirstOrDefault(static h => h.Name == "cache-control")?.Value
            );
            call.Http.Response.StatusCode = 304;
            return;
        }

        bool needsBlobs = request.Method == "GET" || request.GetQuery("partNumber") is not null;
        IReadOnlyList<Blob> blobs = needsBlobs ? await call.Bucket.GetBlobsAsync(version.Content, call.Token) : [];
        (long offset, long length, Blob? part) = SelectRange(call, version, blobs);
        await using IAsyncEnumerator<ReadOnlyMemory<byte>> chunks = call
            .Bucket.ReadAsync(blobs, offset, request.Method == "GET" ? length : 0, key, call.Token)
            .GetAsyncEnumerator();

        // If the data is unavailable, the client gets an error instead of a truncated response.
        bool hasData = await chunks.MoveNextAsync();
        DescribeContent(call, version);
        if (
            part is not null
            || (
                length == version.Size
                && "ENABLED".Equals(request["x-amz-checksum-mode"], StringComparison.OrdinalIgnoreCase)
            )
        )
        {
            ObjectAttributes.SetChecksumHeaders(call, version, part);
        }

        for (call.Http.Response.ContentLength = length; hasData; hasData = await chunks.MoveNextAsync())
        {
            // In slices, because the server copies whatever it is given.
            for (
                ReadOnlyMemory<byte> rest = chunks.Current;
                !rest.IsEmpty;
                rest = rest[Math.Min(rest.Length, 128 << 10)..]
            )
            {
                await call.Http.Response.BodyWriter.WriteAsync(rest[..Math.Min(rest.Length, 128 << 10)], call.Token);
            }

            call.BytesSent += chunks.Current.Length;
        }
    }

    public static async Task PutAsync(S3Call call)
    {
        ObjectRecord attributes = await ObjectAttributes.FromRequestAsync(call);
        using VerifiedBody body = call.OpenBody();
        await StoreAsync(call, attributes, body, await GetMaxLengthAsync(call, body));
    }

    /// <summary>Stores the body of a PUT or the file of a form.</summary>
    public static async Task<ObjectRecord> StoreAsync(
        S3Call call,
        ObjectRecord attributes,
        VerifiedBody body,
        long maxLength,
        long minLength = 0
    )
    {
        Preconditions conditions = Preconditions.Parse(call.Request);
        byte[]? key = await ObjectEncryption.GetKeyAsync(call, attributes.Encryption);
        call.MarkBodyRead();
        ObjectRecord created = await call.Bucket.PutAsync(
            call.Key,
            new Payload(body, maxLength, key),
            () =>
            {
                Require(
                    (call.BytesReceived = body.Verifier.Received) >= minLength,
                    EntityTooSmall,
                    $"The file is shorter than {minLength} bytes."
                );
                (attributes.Etag, attributes.Checksum) = (
                    ObjectEncryption.GetETag(body.Verifier.Md5!, attributes.Encryption, key),
                    body.Verifier.Checksum
                );
                return ObjectAttributes.ApplyDefaultRetention(call, attributes);
            },
            conditions.CheckWrite,
            call.Token
        );
        ObjectAttributes.DescribeVersion(call, created);
        ObjectAttributes.SetChecksumHeaders(call, created);
        return created;
    }

    /// <summary>Refuses a body that is too large before it is sent.</summary>
    public static async Task<long> GetMaxLengthAsync(S3Call call, VerifiedBody body)
    {
        long? length = body.Verifier.Length;
        Require(
            length is not null || (call.Request["transfer-encoding"] ?? call.Request["content-length"]) is not null,
            MissingContentLength,
            "Content-Length is missing."
        );
        Require(
            !(length > ObjectAttributes.MaxPutBytes),
            EntityTooLarge,
            "One request can upload 5 GiB. Use a multipart upload."
        );
        return length <= 1 << 20
            ? length.Value
            : await call.Bucket.LimitLengthAsync(
                call.Key,
                length ?? 0,
                length ?? ObjectAttributes.MaxPutBytes,
                call.Token
            );
    }

    public static async Task DeleteAsync(S3Call call)
    {
        ObjectRecord? result = await DeleteAsync(call, call.Key, call.VersionId, Preconditions.Parse(call.Request));
        call.SetHeader("x-amz-delete-marker", result is { IsDeleteMarker: true } ? "true" : null);
        call.SetVersion(result);
    }

    public static async Task DeleteManyAsync(S3Call call)
    {
        // Only a policy can decide key by key. Otherwise the request is refused before the document takes memory.
        Require(
            call.Config.Policy is not null || call.IsAllowed("DeleteObject", AccessControlList.Write),
            AccessDenied,
            "Access denied: s3:DeleteObject is not allowed."
        );
        XElement xml = (await call.ReadXmlAsync("Delete", 4 << 20)).Allow("Object", "Quiet");
        (string Key, string? Id, Preconditions Conditions)[] targets =
        [
            .. xml.Elements("Object")
                .Select(static e =>
                    (
                        e.Allow("Key", "VersionId", "ETag", "LastModifiedTime", "Size").Get("Key").Value,
                        e.FindText("VersionId") is [_, ..] id ? id : null,
                        new Preconditions(
                            e.FindText("ETag"),
                            Size: e.FindNumber("Size"),
                            ModifiedAt: e.FindText("LastModifiedTime") is not { } time
                                ? null
                                : TryParseHttpTime(time)
                                    ?? TryParseIsoTime(time)
                                    ?? throw new S3Exception(MalformedXML, "A LastModifiedTime is invalid.")
                        )
                    )
                ),
        ];
        Require(
            targets.Length is > 0 and <= MaxDeletions,
            MalformedXML,
            $"A request deletes 1 to {MaxDeletions} objects."
        );
        bool isQuiet = xml.IsTrue("Quiet");
        XElement?[] results = new XElement?[targets.Length];

        // The versions of one key are deleted in order, because concurrent writes to it would conflict.
        await Parallel.ForEachAsync(
            targets.Index().GroupBy(static target => target.Item.Key),
            new ParallelOptions { MaxDegreeOfParallelism = 16, CancellationToken = call.Token },
            async (group, _) =>
            {
                foreach ((int index, (string key, string? id, Preconditions conditions)) in group)
                {
                    XElement?[] name = [Element("Key", key), Optional("VersionId", id)];
                    try
                    {
                        ObjectRecord? marker = await DeleteAsync(
                            call,
                            S3Request.CheckKey(key),
                            S3Request.CheckVersionId(id),
                            conditions
                        );
                        results[index] = isQuiet
                            ? null
                            : Element(
                                "Deleted",
                                name,
                                marker is not { IsDeleteMarker: true }
                                    ? null
                                    : (XElement[])
                                        [
                                            Element("DeleteMarker", true),
                                            Element("DeleteMarkerVersionId", marker.GetVersionId()),
                                        ]
                            );
                    }
                    catch (S3Exception e)
                    {
                        results[index] = Element(
                            "Error",
                            name,
                            Element("Code", $"{e.Error}"),
                            Element("Message", e.Message)
                        );
                    }
                }
            }
        );
        await call.WriteAsync(Element("DeleteResult", results));
    }

    /// <summary>Whether the request asks to bypass governance retention, and may.</summary>
    public static bool BypassesGovernance(S3Call call, string key) =>
        ObjectAttributes.ParseFlag(call.Request, "x-amz-bypass-governance-retention")
        && call.IsAllowed("BypassGovernanceRetention", null, key);

    private static Task<ObjectRecord?> DeleteAsync(S3Call call, string key, string? versionId, Preconditions conditions)
    {
        // As in S3, an ACL does not let others destroy the history of a versioned bucket.
        bool isHistory = versionId is not null && call.Config.Record.Versioning != Versioning.Unversioned;
        call.Authorize(
            versionId is null ? "DeleteObject" : "DeleteObjectVersion",
            isHistory ? null : AccessControlList.Write,
            key,
            versionId
        );
        Require(
            isHistory || call.IsNotDenied("DeleteObject", key),
            AccessDenied,
            "Access denied: s3:DeleteObject is not allowed."
        );
        return call.Bucket.DeleteAsync(
            key,
            versionId,
            call.User ?? call.Config.Record.Owner,
            BypassesGovernance(call, key),
            conditions.CheckExisting,
            call.Token
        );
    }

    private static (long Offset, long Length, Blob? Part) SelectRange(
        S3Call call,
        ObjectRecord version,
        IReadOnlyList<Blob> blobs
    )
    {
        string? header = call.Request["range"],
            validator = call.Request["if-range"];
        (long Offset, long Length)? range;
        Blob? part = null;
        if (S3Request.ParseCount("partNumber", call.Request.GetQuery("partNumber")) is { } number)
        {
            Require(header is null, InvalidRequest, "A range cannot be combined with a part number.");
            Require(number >= 1 && number <= blobs.Count, InvalidPart, $"The object has {blobs.Count} parts.");
            call.SetHeader("x-amz-mp-parts-count", version.Parts > 0 ? version.Parts : null);
            part = version.Parts > 0 ? blobs[(int)number - 1] : null;
            range = (blobs.Take((int)number - 1).Sum(static blob => blob.Size), blobs[(int)number - 1].Size);
        }
        else
        {
            bool isCurrent =
                validator is null
                || validator == $"\"{version.Etag}\""
                || validator == FormatHttpTime(version.ModifiedMs);
            call.SetHeader("content-range", header is null ? null : $"bytes */{version.Size}");
            range = Preconditions.ParseRange(isCurrent ? header : null, version.Size);
            call.Http.Response.Headers.ContentRange = default;
        }

        if (range is (long offset, > 0 and long length))
        {
            call.Http.Response.StatusCode = 206;
            call.SetHeader("content-range", $"bytes {offset}-{offset + length - 1}/{version.Size}");
        }

        return (range?.Offset ?? 0, range?.Length ?? version.Size, part);
    }

    private static void DescribeContent(S3Call call, ObjectRecord version)
    {
        (string Name, string? Value)[] overrides =
        [
            .. ObjectAttributes.ContentHeaders.Select(name => (name, call.Request.GetQuery($"response-{name}"))),
        ];
        Require(
            overrides.All(header =>
                header.Value is null || (call.User is not null && IsValidHeaderValue(header.Value))
            ),
            InvalidRequest,
            "Only a signed request can override headers, and only with valid values."
        );
        call.SetHeader("accept-ranges", "bytes");
        call.SetHeader("content-type", "binary/octet-stream");
        foreach (Pair header in version.Headers)
        {
            call.SetHeader(header.Name, header.Value);
        }

        Array.ForEach(overrides, header =>
            call.SetHeader(header.Name, header.Value is null ? null : ToHeaderValue(header.Value))
        );
        call.SetHeader("x-amz-tagging-count", version.Tags.Count > 0 ? version.Tags.Count : null);
        if (version.RetentionMode != "" && call.IsAllowed("GetObjectRetention"))
        {
            call.SetHeader("x-amz-object-lock-mode", version.RetentionMode);
            call.SetHeader("x-amz-object-lock-retain-until-date", FormatIsoTime(version.RetainUntilMs));
        }

        call.SetHeader(
            "x-amz-object-lock-legal-hold",
            version.HasLegalHold && call.IsAllowed("GetObjectLegalHold")
                ? version.LegalHold
                    ? "ON"
                    : "OFF"
                : null
        );
    }
}
