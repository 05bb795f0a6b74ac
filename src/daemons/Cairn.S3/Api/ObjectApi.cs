using Cairn.Buckets.Index;
using Cairn.Common;
using Cairn.S3.Config;
using Cairn.S3.Limits;
using Microsoft.AspNetCore.Http;

namespace Cairn.S3.Api;

/// <summary>Reads, writes and deletes objects.</summary>
internal static class ObjectApi
{
    /// <summary>The quotas are applied before the body is received only if it can be longer than this.</summary>
    public const long SmallBodyBytes = 1 << 20;

    private const int MaxDeletions = 1000;
    private const int MaxDeleteDocumentBytes = 4 << 20;
    private const int MaxParallelDeletions = 16;
    private const int WriteSliceBytes = 128 << 10;

    /// <summary>
    /// Serves GetObject and HeadObject. Both send the same headers, and GetObject then streams the data.
    /// </summary>
    public static async Task GetAsync(S3Call call)
    {
        S3Request request = call.Request;
        ObjectRecord version = await call.GetObjectAsync("GetObject");

        // The version is recorded so that missing data can later be recognized as a concurrent deletion.
        call.Source = new S3Call.SourceVersion(call.Bucket, call.Key, version.Id);

        Require(
            request[ObjectEncryption.Header] is null,
            InvalidArgument,
            $"{ObjectEncryption.Header} is only for writes."
        );
        byte[]? cipherKey = await ObjectEncryption.GetKeyAsync(call, version.Encryption);

        // A failed If-Match or If-Unmodified-Since throws. The result is false if the client's cached copy is current.
        bool isModified = Preconditions.Parse(request).IsModified(version);
        ObjectAttributes.DescribeVersion(call, version);
        call.Response.SetHeader("last-modified", FormatHttpTime(version.ModifiedMs));
        if (!isModified)
        {
            RespondNotModified(call, version);
            return;
        }

        await SendSelectedDataAsync(call, version, cipherKey);
    }

    public static async Task PutAsync(S3Call call)
    {
        ObjectRecord attributes = await ObjectAttributes.FromRequestAsync(call);
        using VerifiedBody body = call.Body.Open();
        long maxLength = await GetMaxLengthAsync(call, body);
        await StoreAsync(call, attributes, body, maxLength);
    }

    /// <summary>
    /// Stores the body of a PUT or the file of a form, and describes the new version in the headers of the response.
    /// </summary>
    /// <returns>The new version.</returns>
    public static async Task<ObjectRecord> StoreAsync(
        S3Call call,
        ObjectRecord attributes,
        VerifiedBody body,
        long maxLength,
        long minLength = 0
    )
    {
        Preconditions conditions = Preconditions.Parse(call.Request);
        byte[]? cipherKey = await ObjectEncryption.GetKeyAsync(call, attributes.Encryption);
        if (maxLength > BucketOptions.DefaultInlineBytes)
        {
            call.Charge(WorkPrices.StoredBlob);
        }

        // The connection of a client that waits for "100 Continue" is reused only if it was asked for its body. The
        // bucket calls CompleteAttributes once it has read the body, because the digests are known only then.
        call.Body.MarkRead();
        Payload payload = new(body, maxLength, cipherKey);
        ObjectRecord created = await call.Bucket.PutAsync(
            call.Key,
            payload,
            () => CompleteAttributes(call, attributes, body.Verifier, minLength, cipherKey),
            conditions.CheckWrite,
            call.Token
        );

        ObjectAttributes.DescribeVersion(call, created);
        ObjectAttributes.SetChecksumHeaders(call, created);
        return created;
    }

    /// <summary>Refuses a body that exceeds S3's limit or a quota, before it is sent.</summary>
    /// <returns>The largest length that the body may turn out to have.</returns>
    public static async Task<long> GetMaxLengthAsync(S3Call call, VerifiedBody body)
    {
        long? length = body.Verifier.Length;
        if (length is null)
        {
            // The length is not announced, so the body may be as long as the limit and the quotas allow.
            bool hasBody = call.Request["transfer-encoding"] is not null || call.Request["content-length"] is not null;
            Require(hasBody, MissingContentLength, "Content-Length is missing.");
            return await call.Bucket.LimitLengthAsync(call.Key, minLength: 0, ObjectAttributes.MaxPutBytes, call.Token);
        }

        Require(
            length <= ObjectAttributes.MaxPutBytes,
            EntityTooLarge,
            "One request can upload 5 GiB. Use a multipart upload."
        );

        // A small body is cheap to receive, so the quotas are not applied in advance.
        if (length <= SmallBodyBytes)
        {
            return length.Value;
        }

        // This throws unless the quotas leave room for minLength, so with equal bounds it returns the length unchanged.
        return await call.Bucket.LimitLengthAsync(
            call.Key,
            minLength: length.Value,
            maxLength: length.Value,
            call.Token
        );
    }

    public static async Task DeleteAsync(S3Call call)
    {
        string? versionId = call.VersionId;
        Preconditions conditions = Preconditions.Parse(call.Request);
        ObjectRecord? result = await DeleteAsync(call, call.Key, versionId, conditions);
        if (result is { IsDeleteMarker: true })
        {
            call.Response.SetHeader("x-amz-delete-marker", "true");
        }

        call.Response.SetVersion(result);
    }

    /// <summary>Serves DeleteObjects. Each entry of the request succeeds or fails on its own.</summary>
    public static async Task DeleteManyAsync(S3Call call)
    {
        S3Authorizer.AuthorizeAnyDeletion(call);

        XElement xml = await call.Body.ReadXmlAsync("Delete", MaxDeleteDocumentBytes);
        xml.Allow("Object", "Quiet");
        Deletion[] deletions = [.. xml.Elements("Object").Select(ParseDeletion)];
        Require(
            deletions.Length is > 0 and <= MaxDeletions,
            MalformedXML,
            $"A request deletes 1 to {MaxDeletions} objects."
        );
        bool isQuiet = xml.IsTrue("Quiet");

        XElement?[] results = await DeleteAllAsync(call, deletions, isQuiet);
        await call.Response.WriteAsync(Element("DeleteResult", results));
    }

    /// <summary>Carries out the deletions of different keys in parallel.</summary>
    /// <returns>The outcomes in the order of the request. If it is quiet, those of successes are null.</returns>
    private static async Task<XElement?[]> DeleteAllAsync(S3Call call, Deletion[] deletions, bool isQuiet)
    {
        // The versions of one key are deleted in order, because concurrent writes to it would conflict.
        XElement?[] results = new XElement?[deletions.Length];
        ParallelOptions parallel = new()
        {
            MaxDegreeOfParallelism = MaxParallelDeletions,
            CancellationToken = call.Token,
        };
        await Parallel.ForEachAsync(deletions.GroupBy(static deletion => deletion.Key), parallel, (ofOneKey, _) =>
            DeleteInOrderAsync(call, ofOneKey, isQuiet, results)
        );
        return results;
    }

    /// <summary>
    /// Checks the length of a body, and adds its ETag, its checksum and the default retention to the attributes. The
    /// bucket calls this after the entire body has been read and verified.
    /// </summary>
    private static ObjectRecord CompleteAttributes(
        S3Call call,
        ObjectRecord attributes,
        PayloadVerifier verifier,
        long minLength,
        byte[]? cipherKey
    )
    {
        call.Body.BytesReceived = verifier.Received;
        Require(call.Body.BytesReceived >= minLength, EntityTooSmall, $"The file is shorter than {minLength} bytes.");

        Invariant.Require(verifier.Md5 is not null, "the body has been verified");
        attributes.Etag = ObjectEncryption.GetETag(verifier.Md5, attributes.Encryption, cipherKey);
        attributes.Checksum = verifier.Checksum;
        return ObjectAttributes.ApplyDefaultRetention(call, attributes);
    }

    /// <summary>
    /// Sends the part or range of a version that the request selects. A HEAD request gets only the headers.
    /// </summary>
    private static async Task SendSelectedDataAsync(S3Call call, ObjectRecord version, byte[]? cipherKey)
    {
        S3Request request = call.Request;

        // A HEAD needs the blobs only to find the offset and the length of a part.
        bool sendsData = request.Method == "GET";
        IReadOnlyList<Blob> blobs = [];
        if (sendsData || request.GetQuery("partNumber") is not null)
        {
            blobs = await call.Bucket.GetBlobsAsync(version.Content, call.Token);
        }

        Selection selection = SelectDataAndSetStatus(call, version, blobs);
        long readLength = sendsData ? selection.Length : 0;
        await using IAsyncEnumerator<ReadOnlyMemory<byte>> chunks = call
            .Bucket.ReadAsync(blobs, selection.Offset, readLength, cipherKey, call.Token)
            .GetAsyncEnumerator();

        // The first chunk is read before the response starts. If the data is unavailable, the client then gets an
        // error instead of a truncated response.
        bool hasData = await chunks.MoveNextAsync();
        DescribeSelection(call, version, selection);

        while (hasData)
        {
            await SendChunkAsync(call, chunks.Current);
            hasData = await chunks.MoveNextAsync();
        }
    }

    /// <summary>Writes data to the response in slices, because the server copies whatever it is given.</summary>
    private static async Task SendChunkAsync(S3Call call, ReadOnlyMemory<byte> chunk)
    {
        for (int offset = 0; offset < chunk.Length; offset += WriteSliceBytes)
        {
            int length = Math.Min(WriteSliceBytes, chunk.Length - offset);
            await call.Meter.PaceAsync(WorkPrices.OfSending(length));
            await call.Http.Response.BodyWriter.WriteAsync(chunk.Slice(offset, length), call.Token);
        }

        call.Response.BytesSent += chunk.Length;
    }

    /// <summary>
    /// Carries out deletions one after another, and stores the outcome of each in the results, at its position in the
    /// request. A quiet request gets only the errors.
    /// </summary>
    private static async ValueTask DeleteInOrderAsync(
        S3Call call,
        IEnumerable<Deletion> deletions,
        bool isQuiet,
        XElement?[] results
    )
    {
        foreach (Deletion deletion in deletions)
        {
            // This also ends the request if its client has disconnected, which a refused deletion would not notice.
            await call.Meter.PaceAsync(new Work(WorkPrices.DeletedKey));
            try
            {
                string key = S3Request.CheckKey(deletion.Key);
                string? versionId = S3Request.CheckVersionId(deletion.VersionId);
                ObjectRecord? result = await DeleteAsync(call, key, versionId, deletion.Conditions);
                results[deletion.Index] = isQuiet ? null : FormatDeleted(deletion, result);
            }
            catch (S3Exception e)
            {
                results[deletion.Index] = FormatDeletionError(deletion, e);
            }
        }
    }

    /// <returns>The new delete marker or the deleted version, or null if there was nothing to delete.</returns>
    private static Task<ObjectRecord?> DeleteAsync(S3Call call, string key, string? versionId, Preconditions conditions)
    {
        S3Authorizer.AuthorizeDeletion(call, key, versionId);
        bool bypassesGovernance = S3Authorizer.BypassesGovernance(call, key);
        string user = call.User ?? call.Config.Record.Owner;
        return call.Bucket.DeleteAsync(key, versionId, user, bypassesGovernance, conditions.CheckExisting, call.Token);
    }

    private static Deletion ParseDeletion(XElement xml, int index)
    {
        xml.Allow("Key", "VersionId", "ETag", "LastModifiedTime", "Size");
        string key = xml.Get("Key").Value;
        string? versionId = xml.FindText("VersionId");
        string? etag = xml.FindText("ETag");
        long? size = xml.FindNumber("Size");

        string? modified = xml.FindText("LastModifiedTime");
        long? modifiedMs = null;
        if (modified is not null)
        {
            modifiedMs = TryParseHttpTime(modified) ?? TryParseIsoTime(modified);
            Require(modifiedMs is not null, MalformedXML, "A LastModifiedTime is invalid.");
        }

        Preconditions conditions = new(IfMatch: etag, ModifiedAt: modifiedMs, Size: size);
        return new Deletion(index, key, versionId == "" ? null : versionId, conditions);
    }

    private static XElement FormatDeleted(Deletion deletion, ObjectRecord? result)
    {
        XElement deleted = Element("Deleted", Element("Key", deletion.Key), Optional("VersionId", deletion.VersionId));
        if (result is { IsDeleteMarker: true })
        {
            deleted.Add(Element("DeleteMarker", true));
            deleted.Add(Element("DeleteMarkerVersionId", result.GetVersionId()));
        }

        return deleted;
    }

    private static XElement FormatDeletionError(Deletion deletion, S3Exception failure) =>
        Element(
            "Error",
            Element("Key", deletion.Key),
            Optional("VersionId", deletion.VersionId),
            Element("Code", $"{failure.Error}"),
            Element("Message", failure.Message)
        );

    /// <summary>
    /// Selects the part or the range that a read asks for, and sets the status and headers that say so.
    /// </summary>
    /// <returns>The entire object if the request asks for neither.</returns>
    private static Selection SelectDataAndSetStatus(S3Call call, ObjectRecord version, IReadOnlyList<Blob> blobs)
    {
        long? partNumber = S3Request.ParseCount("partNumber", call.Request.GetQuery("partNumber"));
        Selection? requested = partNumber is null
            ? SelectRange(call, version)
            : SelectPart(call, version, blobs, partNumber.Value);
        if (requested is null)
        {
            return new Selection(Offset: 0, version.Size);
        }

        // A Content-Range cannot express the length 0, so an empty part is sent without one.
        Selection selection = requested.Value;
        if (selection.Length > 0)
        {
            long last = selection.Offset + selection.Length - 1;
            call.Http.Response.StatusCode = StatusCodes.Status206PartialContent;
            call.Response.SetHeader("content-range", $"bytes {selection.Offset}-{last}/{version.Size}");
        }

        return selection;
    }

    private static Selection SelectPart(S3Call call, ObjectRecord version, IReadOnlyList<Blob> blobs, long number)
    {
        Require(call.Request["range"] is null, InvalidRequest, "A range cannot be combined with a part number.");
        Require(number >= 1 && number <= blobs.Count, InvalidPart, $"The object has {blobs.Count} parts.");

        bool isMultipart = version.Parts > 0;
        if (isMultipart)
        {
            call.Response.SetHeader("x-amz-mp-parts-count", version.Parts);
        }

        int index = (int)number - 1;
        long offset = blobs.Take(index).Sum(static blob => blob.Size);
        Blob part = blobs[index];
        return new Selection(offset, part.Size, isMultipart ? part : null);
    }

    /// <returns>Null if the entire object is to be returned.</returns>
    private static Selection? SelectRange(S3Call call, ObjectRecord version)
    {
        string? header = call.Request["range"];
        string? validator = call.Request["if-range"];
        bool isCurrent =
            validator is null || validator == $"\"{version.Etag}\"" || validator == FormatHttpTime(version.ModifiedMs);
        if (header is null || !isCurrent)
        {
            return null;
        }

        // This header is meant for the error response, in case the range cannot be satisfied.
        call.Response.SetHeader("content-range", $"bytes */{version.Size}");
        (long Offset, long Length)? range = Preconditions.ParseRange(header, version.Size);
        call.Http.Response.Headers.ContentRange = default;

        return range is null ? null : new Selection(range.Value.Offset, range.Value.Length);
    }

    /// <summary>Answers a conditional read whose client already has this version.</summary>
    private static void RespondNotModified(S3Call call, ObjectRecord version)
    {
        Pair? cacheControl = version.Headers.FirstOrDefault(static header => header.Name == "cache-control");
        call.Response.SetHeader("cache-control", cacheControl?.Value);
        call.Http.Response.StatusCode = StatusCodes.Status304NotModified;
    }

    /// <summary>Sets the headers that describe the content, and the checksum and length of the selected data.</summary>
    private static void DescribeSelection(S3Call call, ObjectRecord version, Selection selection)
    {
        DescribeContent(call, version);
        if (ReportsChecksum(call.Request, version, selection))
        {
            ObjectAttributes.SetChecksumHeaders(call, version, selection.Part);
        }

        call.Http.Response.ContentLength = selection.Length;
    }

    /// <summary>
    /// A part is always sent with its checksum, the entire object only on request, and other ranges never.
    /// </summary>
    private static bool ReportsChecksum(S3Request request, ObjectRecord version, Selection selection)
    {
        if (selection.Part is not null)
        {
            return true;
        }

        bool isRequested = "ENABLED".Equals(request["x-amz-checksum-mode"], StringComparison.OrdinalIgnoreCase);
        return isRequested && selection.Length == version.Size;
    }

    /// <summary>
    /// Sets the headers that are stored with a version, and those about its tags and its object lock.
    /// </summary>
    private static void DescribeContent(S3Call call, ObjectRecord version)
    {
        List<Pair> overrides = ParseHeaderOverrides(call);

        // The stored headers replace these defaults, and the overrides replace the stored headers.
        call.Response.SetHeader("accept-ranges", "bytes");
        call.Response.SetHeader("content-type", "binary/octet-stream");
        foreach (Pair header in version.Headers)
        {
            call.Response.SetHeader(header.Name, header.Value);
        }

        foreach (Pair header in overrides)
        {
            call.Response.SetHeader(header.Name, header.Value);
        }

        if (version.Tags.Count > 0)
        {
            call.Response.SetHeader("x-amz-tagging-count", version.Tags.Count);
        }

        SetObjectLockHeaders(call, version);
    }

    /// <summary>Sets the headers for the retention and the legal hold of a version.</summary>
    private static void SetObjectLockHeaders(S3Call call, ObjectRecord version)
    {
        // The retention and the legal hold are shown only to a caller that could also request them separately.
        if (version.RetentionMode != "" && S3Authorizer.IsAllowed(call, "GetObjectRetention", version))
        {
            call.Response.SetHeader("x-amz-object-lock-mode", version.RetentionMode);
            call.Response.SetHeader("x-amz-object-lock-retain-until-date", FormatIsoTime(version.RetainUntilMs));
        }

        if (version.HasLegalHold && S3Authorizer.IsAllowed(call, "GetObjectLegalHold", version))
        {
            call.Response.SetHeader("x-amz-object-lock-legal-hold", version.LegalHold ? "ON" : "OFF");
        }
    }

    /// <summary>Returns the headers that parameters such as response-content-type ask for.</summary>
    private static List<Pair> ParseHeaderOverrides(S3Call call)
    {
        List<Pair> overrides = [];
        foreach (string name in ObjectAttributes.ContentHeaders)
        {
            string? value = call.Request.GetQuery($"response-{name}");
            if (value is null)
            {
                continue;
            }

            Require(
                call.User is not null && IsValidHeaderValue(value),
                InvalidRequest,
                "Only a signed request can override headers, and only with valid values."
            );
            overrides.Add(new Pair { Name = name, Value = ToHeaderValue(value) });
        }

        return overrides;
    }

    /// <summary>The bytes of an object that a read returns.</summary>
    /// <param name="Part">The part that they form, if one of a multipart object was selected by its number.</param>
    private readonly record struct Selection(long Offset, long Length, Blob? Part = null);

    /// <summary>One entry of a DeleteObjects request.</summary>
    /// <param name="Index">Its position in the request, and that of its result in the response.</param>
    private readonly record struct Deletion(int Index, string Key, string? VersionId, Preconditions Conditions);
}
