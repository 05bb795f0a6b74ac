using System.Security.Cryptography;
using Cairn.S3.Config;

namespace Cairn.S3.Api;

/// <summary>The operations on multipart uploads.</summary>
internal static class MultipartApi
{
    private const long MinPartBytes = 5 << 20;

    /// <summary>The initiator of an anonymous upload. No user can have this name.</summary>
    private const string Anonymous = "(anonymous)";

    public static async Task CreateAsync(S3Call call)
    {
        ObjectRecord template = await ObjectAttributes.FromRequestAsync(call);
        string? algorithm = S3Checksum.ParseAlgorithm(call.Request["x-amz-checksum-algorithm"]),
            type = call.Request["x-amz-checksum-type"];
        template.Checksum = algorithm is null
            ? null
            : new()
            {
                Algorithm = algorithm,
                IsComposite = type is null ? algorithm != S3Checksum.Default : type == "COMPOSITE",
            };
        Require(
            type is null
                || (
                    algorithm is not null
                    && (
                        type == "COMPOSITE"
                            ? algorithm != S3Checksum.Default
                            : type == "FULL_OBJECT" && S3Checksum.IsCrc(algorithm)
                    )
                ),
            InvalidRequest,
            "The checksum type cannot be used with this algorithm."
        );
        string id = await call.Bucket.Uploads.CreateAsync(call.Key, template, call.User ?? Anonymous, call.Token);
        ObjectEncryption.Describe(call, template.Encryption);
        call.SetHeader("x-amz-checksum-algorithm", algorithm);
        call.SetHeader(
            "x-amz-checksum-type",
            algorithm is null ? null : ObjectAttributes.GetChecksumType(template.Checksum!)
        );
        await call.WriteAsync(Element("InitiateMultipartUploadResult", Describe(call), Element("UploadId", id)));
    }

    public static async Task PutPartAsync(S3Call call)
    {
        (ObjectRecord template, int number, byte[]? key) = await OpenPartAsync(call);
        using VerifiedBody body = call.OpenBody(template.Checksum?.Algorithm);
        Payload payload = new(body, await ObjectApi.GetMaxLengthAsync(call, body), key);
        call.MarkBodyRead();
        PartRecord part = await call.Bucket.Uploads.PutPartAsync(
            call.Key,
            template.Id,
            number,
            payload,
            () => (ObjectEncryption.GetETag(body.Verifier.Md5!, template.Encryption, key), body.Verifier.Checksum),
            call.Token
        );
        call.BytesReceived = part.Blob.Size;
        call.SetHeader("etag", $"\"{part.Etag}\"");
        call.SetHeader(
            S3Checksum.GetHeader(part.ChecksumAlgorithm),
            body.Verifier.IsChecksumRequested ? part.Blob.Checksum.ToBase64() : null
        );
    }

    /// <summary>
    /// Authorizes the upload of a part, and returns the attributes of the object, the part's number and the cipher key.
    /// </summary>
    public static async Task<(ObjectRecord Template, int Number, byte[]? Key)> OpenPartAsync(S3Call call)
    {
        long? number = TryParseNumber(call.Request.GetQuery("partNumber"));
        Require(
            number is >= 1 and <= MultipartUploads.MaxParts,
            InvalidArgument,
            "A part number is between 1 and 10,000."
        );
        ObjectRecord template = (AuthorizeWrite(call, await FindAsync(call)) ?? throw CreateNoSuchUpload()).Template;
        return (template, (int)number, await ObjectEncryption.GetKeyAsync(call, template.Encryption));
    }

    public static async Task ListPartsAsync(S3Call call)
    {
        UploadRecord upload = await GetOwnAsync(call, "ListMultipartUploadParts");
        int max = call.Request.GetLimit("max-parts", 1000);
        int after = call.Request.GetQuery("part-number-marker") is null or ""
            ? 0
            : call.Request.GetLimit("part-number-marker", MultipartUploads.MaxParts);
        await call.ReserveMemoryAsync();
        List<PartRecord> parts = await call.Bucket.Uploads.ListPartsAsync(
            call.Key,
            upload.Template.Id,
            after,
            max + 1,
            call.Token
        );
        Func<string, XElement[]> describe = await call.DescribeUsersAsync([upload.Initiator, upload.Template.Owner]);
        await call.WriteAsync(
            Element(
                "ListPartsResult",
                Describe(call),
                Element("UploadId", upload.Template.Id),
                Element("Initiator", describe(upload.Initiator)),
                Element("Owner", describe(upload.Template.Owner)),
                Element("StorageClass", ObjectAttributes.StorageClass),
                ObjectAttributes.DescribeAlgorithm(upload.Template.Checksum),
                Element("PartNumberMarker", after),
                Element("NextPartNumberMarker", parts.Take(max).LastOrDefault()?.Blob.PartNumber ?? 0),
                Element("MaxParts", max),
                Element("IsTruncated", parts.Count > max && max > 0),
                parts
                    .Take(max)
                    .Select(part =>
                        Element(
                            "Part",
                            Element("PartNumber", part.Blob.PartNumber),
                            Element("LastModified", FormatIsoTime(part.ModifiedMs)),
                            Element("ETag", $"\"{part.Etag}\""),
                            Element("Size", part.Blob.Size),
                            upload.Template.Checksum is null
                                ? null
                                : Element($"Checksum{part.ChecksumAlgorithm}", part.Blob.Checksum.ToBase64())
                        )
                    )
            )
        );
    }

    public static async Task AbortAsync(S3Call call) =>
        await call.Bucket.Uploads.AbortAsync(
            call.Key,
            (await GetOwnAsync(call, "AbortMultipartUpload")).Template.Id,
            call.Token
        );

    public static async Task CompleteAsync(S3Call call)
    {
        // The key is not needed here, but a wrong or a lost one shows that the object would be unreadable.
        if (
            AuthorizeWrite(call, await FindAsync(call)) is { } open
            && (
                open.Template.Encryption is { MasterKey: not "" }
                || call.Request[$"{ObjectEncryption.CustomerPrefix}key"] is not null
            )
        )
        {
            await ObjectEncryption.GetKeyAsync(call, open.Template.Encryption);
        }

        string id = call.Request.Query["uploadId"];
        XElement[] listed =
        [
            .. ParseXml(await call.ReadDocumentAsync(4 << 20, hasChecksum: false), "CompleteMultipartUpload")
                .Allow("Part")
                .Elements(),
        ];
        Require(listed.Length > 0, MalformedXML, "An upload needs at least one part.");
        string etag = GetETag(listed);
        ObjectRecord created;
        try
        {
            created = await call.KeepAliveAsync(
                call.Bucket.Uploads.CompleteAsync(
                    call.Key,
                    id,
                    (upload, parts) => Assemble(call, upload.Template, parts, listed, etag),
                    Preconditions.Parse(call.Request).CheckWrite,
                    call.Token
                )
            );
        }
        catch (S3Exception e) when (e.Error == NoSuchUpload)
        {
            // The client repeats the request if it has missed the response.
            created =
                await call.Bucket.FindAsync(call.Key, null, call.Token) is { } latest
                && (latest.UploadId, latest.Etag) == (id, etag)
                    ? latest
                    : throw CreateNoSuchUpload();
        }

        ObjectAttributes.DescribeVersion(call, created);
        ObjectEncryption.Describe(call, created.Encryption);
        await call.WriteAsync(
            Element(
                "CompleteMultipartUploadResult",
                Element("Location", GetLocation(call)),
                Describe(call),
                Element("ETag", $"\"{created.Etag}\""),
                ObjectAttributes.DescribeChecksum(created)
            )
        );
    }

    public static XElement[] Describe(S3Call call) =>
        [Element("Bucket", call.Request.Bucket), Element("Key", call.Key)];

    public static string GetLocation(S3Call call) =>
        $"{call.Http.Request.Scheme}://{call.Request["host"]}/"
        + EscapePath(call.Request.HostBucket is null ? $"{call.Request.Bucket}/{call.Key}" : call.Key);

    private static S3Exception CreateNoSuchUpload() =>
        new(NoSuchUpload, "The upload does not exist. It may have been completed or aborted.");

    private static Task<UploadRecord?> FindAsync(S3Call call) =>
        call.Bucket.Uploads.FindAsync(call.Key, call.Request.Query["uploadId"], call.Token);

    /// <summary>
    /// Evaluates conditions on encryption and tags against the upload, because the later requests do not repeat them.
    /// </summary>
    private static UploadRecord? AuthorizeWrite(S3Call call, UploadRecord? upload)
    {
        if (upload?.Template.Encryption is { } encryption)
        {
            string header =
                encryption.MasterKey == "" ? $"{ObjectEncryption.CustomerPrefix}algorithm" : ObjectEncryption.Header;
            call.PolicyValues[$"s3:{header}"] = ObjectEncryption.Algorithm;
        }

        call.NewTags = [.. upload?.Template.Tags ?? []];
        call.Authorize("PutObject", AccessControlList.Write);

        // Otherwise one writer could put data into an object that another owns.
        Require(
            upload is null || upload.Initiator == (call.User ?? Anonymous) || call.User == call.Config.Record.Owner,
            AccessDenied,
            "The upload belongs to another user."
        );
        Require(
            call.Request[ObjectEncryption.Header] is null
                || upload is null or { Template.Encryption.MasterKey: not "" },
            InvalidArgument,
            "The upload was not started with SSE-S3."
        );
        return upload;
    }

    /// <summary>Gets the upload for an action that its initiator may also do.</summary>
    private static async Task<UploadRecord> GetOwnAsync(S3Call call, string action)
    {
        UploadRecord? upload = await FindAsync(call);
        bool isInitiator = upload is null
            ? call.IsAllowed("PutObject", AccessControlList.Write)
            : upload.Initiator == call.User;
        Require(
            isInitiator ? call.IsNotDenied(action) : call.IsAllowed(action),
            AccessDenied,
            $"Access denied: s3:{action} is not allowed."
        );
        return upload ?? throw CreateNoSuchUpload();
    }

    private static string GetETag(XElement[] listed)
    {
        string digits = string.Concat(listed.Select(static part => part.Get("ETag").Value.Trim('"')));
        return digits.Length == 32 * listed.Length && digits.All(char.IsAsciiHexDigit)
            ? $"{Convert.ToHexStringLower(MD5.HashData(Convert.FromHexString(digits)))}-{listed.Length}"
            : "";
    }

    private static (ObjectRecord, List<Blob>) Assemble(
        S3Call call,
        ObjectRecord template,
        List<PartRecord> stored,
        XElement[] listed,
        string etag
    )
    {
        Dictionary<long, PartRecord> byNumber = stored.ToDictionary(static part => (long)part.Blob.PartNumber);
        long[] numbers = [.. listed.Select(static xml => xml.FindNumber("PartNumber") ?? 0)];
        Require(
            numbers.Zip(numbers[1..]).All(static pair => pair.First < pair.Second),
            InvalidPartOrder,
            "The parts are not in ascending order."
        );
        List<PartRecord> parts = [];
        foreach ((XElement xml, long number) in listed.Zip(numbers))
        {
            Require(
                byNumber.TryGetValue(number, out PartRecord? part)
                    && part.Etag == xml.Get("ETag").Value.Trim('"')
                    && xml.Elements()
                        .Where(static e => e.Name.LocalName.HasPrefix("Checksum") && e.Value != "")
                        .All(e =>
                            e.Name == $"Checksum{part.ChecksumAlgorithm}" && e.Value == part.Blob.Checksum.ToBase64()
                        ),
                InvalidPart,
                $"Part {number} has not been uploaded, or has another ETag or checksum."
            );
            parts.Add(part);
        }

        List<Blob> blobs = parts.ConvertAll(static part => part.Blob);
        Require(
            blobs.SkipLast(1).All(static blob => blob.Size >= MinPartBytes),
            EntityTooSmall,
            "Each part except the last needs at least 5 MiB."
        );
        long size = blobs.Sum(static blob => blob.Size);
        Require(
            (S3Request.ParseCount("x-amz-mp-object-size", call.Request["x-amz-mp-object-size"]) ?? size) == size,
            InvalidRequest,
            $"The size of the object is {size}."
        );

        // Even if the client did not ask for a checksum, the parts' CRCs give one for the entire object.
        ObjectRecord result = ObjectAttributes.ApplyDefaultRetention(call, template.Clone());
        string algorithm = parts[0].ChecksumAlgorithm;
        bool isComposite = template.Checksum?.IsComposite ?? !S3Checksum.IsCrc(algorithm);
        (result.Etag, result.Parts) = (etag, parts.Count);
        result.Checksum = parts.TrueForAll(part => part.ChecksumAlgorithm == algorithm)
            ? S3Checksum.Combine(algorithm, isComposite, blobs)
            : null;
        (string? sent, string? value) = S3Checksum.FindHeader(call.Request);
        Require(
            sent is null
                || (
                    sent == result.Checksum?.Algorithm
                    && (value == ObjectAttributes.FormatChecksum(result) || value == result.Checksum.Value.ToBase64())
                ),
            BadDigest,
            $"The object does not match its {sent}."
        );
        Require(
            call.Request["x-amz-checksum-type"] is not { } type
                || (result.Checksum is not null && type == ObjectAttributes.GetChecksumType(result.Checksum)),
            BadDigest,
            "The upload was started with another checksum type."
        );
        return (result, blobs);
    }
}
