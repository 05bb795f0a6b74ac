using System.Security.Cryptography;
using Cairn.Common;
using Cairn.S3.Limits;

namespace Cairn.S3.Api;

/// <summary>
/// The operations on multipart uploads. An upload stores the attributes of the future object as its template, and
/// completing it adds what depends on the parts: the ETag and the checksum.
/// </summary>
internal static class MultipartApi
{
    /// <summary>The initiator of an anonymous upload. No user can have this name.</summary>
    public const string Anonymous = "(anonymous)";

    private const long MinPartBytes = 5 << 20;
    private const int MaxListedParts = 1000;
    private const int MaxPartListBytes = 4 << 20;

    public static async Task CreateAsync(S3Call call)
    {
        ObjectRecord template = await ObjectAttributes.FromRequestAsync(call);
        template.Checksum = ParseChecksumSettings(call.Request);
        string id = await call.Bucket.Uploads.CreateAsync(call.Key, template, call.User ?? Anonymous, call.Token);

        ObjectEncryption.Describe(call, template.Encryption);
        if (template.Checksum is not null)
        {
            call.Response.SetHeader("x-amz-checksum-algorithm", template.Checksum.Algorithm);
            call.Response.SetHeader("x-amz-checksum-type", ObjectAttributes.GetChecksumType(template.Checksum));
        }

        await call.Response.WriteAsync(
            Element("InitiateMultipartUploadResult", Describe(call), Element("UploadId", id))
        );
    }

    /// <summary>Serves UploadPart, which stores the body as a part of an open upload.</summary>
    public static async Task PutPartAsync(S3Call call)
    {
        PartTarget target = await OpenPartAsync(call);

        // The template has the ID of the upload, and the checksum algorithm and encryption that all its parts use.
        ObjectRecord template = target.Template;
        using VerifiedBody body = call.Body.Open(template.Checksum?.Algorithm);
        long maxLength = await ObjectApi.GetMaxLengthAsync(call, body);
        Payload payload = new(body, maxLength, target.CipherKey);
        call.Charge(WorkPrices.StoredBlob);

        // The connection of a client that waits for "100 Continue" is reused only if it was asked for its body.
        call.Body.MarkRead();
        PartRecord part = await call.Bucket.Uploads.PutPartAsync(
            call.Key,
            template.Id,
            target.Number,
            payload,
            GetDigests,
            call.Token
        );
        call.Body.BytesReceived = part.Blob.Size;

        call.Response.SetHeader("etag", $"\"{part.Etag}\"");
        if (body.Verifier.IsChecksumRequested)
        {
            call.Response.SetHeader(S3Checksum.GetHeader(part.ChecksumAlgorithm), part.Blob.Checksum.ToBase64());
        }

        // The bucket calls this function after the entire body has been read and verified.
        (string ETag, ChecksumRecord Checksum) GetDigests()
        {
            Invariant.Require(body.Verifier.Md5 is not null, "the body has been verified");
            string etag = ObjectEncryption.GetETag(body.Verifier.Md5, template.Encryption, target.CipherKey);
            return (etag, body.Verifier.Checksum);
        }
    }

    /// <summary>Authorizes the upload of a part, and finds the upload that it belongs to.</summary>
    public static async Task<PartTarget> OpenPartAsync(S3Call call)
    {
        long? number = TryParseNumber(call.Request.GetQuery("partNumber"));
        Require(
            number is >= 1 and <= MultipartUploads.MaxParts,
            InvalidArgument,
            "A part number is between 1 and 10,000."
        );

        UploadRecord? upload = await FindAsync(call);
        S3Authorizer.AuthorizeUploadWrite(call, upload);
        if (upload is null)
        {
            throw CreateNoSuchUpload();
        }

        RequireSameEncryption(call, upload);
        byte[]? cipherKey = await ObjectEncryption.GetKeyAsync(call, upload.Template.Encryption);
        return new PartTarget(upload.Template, (int)number, cipherKey);
    }

    /// <summary>Serves ListParts, which returns one page of the parts of an open upload.</summary>
    public static async Task ListPartsAsync(S3Call call)
    {
        UploadRecord upload = await AuthorizeAndGetAsync(call, action: "ListMultipartUploadParts");
        ObjectRecord template = upload.Template;
        int max = call.Request.GetLimit("max-parts", MaxListedParts);
        bool hasMarker = !string.IsNullOrEmpty(call.Request.GetQuery("part-number-marker"));
        int after = hasMarker ? call.Request.GetLimit("part-number-marker", MultipartUploads.MaxParts) : 0;

        await call.ReserveMemoryAsync();

        // One part more than the page can hold shows whether the listing continues.
        Task<List<PartRecord>> read = call.Bucket.Uploads.ListPartsAsync(
            call.Key,
            template.Id,
            after,
            max + 1,
            call.Token
        );
        List<PartRecord> parts = await call.Bucket.ConfirmAsync(read, call.Token);
        PartRecord[] page = [.. parts.Take(max)];
        call.Charge(parts.Count * WorkPrices.ListedEntry);

        // A request for zero parts is never reported as truncated.
        bool isTruncated = parts.Count > max && max > 0;

        Func<string, XElement[]> describeUser = await S3Users.DescribeAsync(call, [upload.Initiator, template.Owner]);
        XElement result = Element(
            "ListPartsResult",
            Describe(call),
            Element("UploadId", template.Id),
            Element("Initiator", describeUser(upload.Initiator)),
            Element("Owner", describeUser(template.Owner)),
            Element("StorageClass", ObjectAttributes.StorageClass),
            ObjectAttributes.DescribeAlgorithm(template.Checksum),
            Element("PartNumberMarker", after),
            Element("NextPartNumberMarker", page.LastOrDefault()?.Blob.PartNumber ?? 0),
            Element("MaxParts", max),
            Element("IsTruncated", isTruncated),
            page.Select(part => DescribePart(template, part))
        );
        await call.Response.WriteAsync(result);
    }

    public static async Task AbortAsync(S3Call call)
    {
        UploadRecord upload = await AuthorizeAndGetAsync(call, "AbortMultipartUpload");
        await call.Bucket.Uploads.AbortAsync(call.Key, upload.Template.Id, call.Token);
    }

    /// <summary>
    /// Serves CompleteMultipartUpload, which turns the parts that the body lists into an object. A client can safely
    /// repeat the request.
    /// </summary>
    public static async Task CompleteAsync(S3Call call)
    {
        // A missing upload is not an error yet, because an earlier attempt of this request may have completed it.
        UploadRecord? upload = await FindAsync(call);
        S3Authorizer.AuthorizeUploadWrite(call, upload);
        if (upload is not null)
        {
            RequireSameEncryption(call, upload);
            await CheckCipherKeyAsync(call, upload.Template.Encryption);
        }

        // A checksum in the headers is that of the entire object, and not that of the list in the body.
        byte[] document = await call.Body.ReadDocumentAsync(MaxPartListBytes, hasChecksum: false);
        XElement[] listed = [.. ParseXml(document, "CompleteMultipartUpload").Allow("Part").Elements()];
        Require(listed.Length > 0, MalformedXML, "An upload needs at least one part.");

        ObjectRecord created = await CompleteOrFindResultAsync(call, listed);

        // These two calls set response headers, whereas the Describe calls inside the result return XML.
        ObjectAttributes.DescribeVersion(call, created);
        ObjectEncryption.Describe(call, created.Encryption);
        XElement result = Element(
            "CompleteMultipartUploadResult",
            Element("Location", GetLocation(call)),
            Describe(call),
            Element("ETag", $"\"{created.Etag}\""),
            ObjectAttributes.DescribeChecksum(created)
        );
        await call.Response.WriteAsync(result);
    }

    public static XElement[] Describe(S3Call call) =>
        [Element("Bucket", call.Request.Bucket), Element("Key", call.Key)];

    /// <returns>Null if the upload was started without a checksum algorithm.</returns>
    public static XElement? DescribePartChecksum(ObjectRecord template, PartRecord part) =>
        template.Checksum is null ? null : Element($"Checksum{part.ChecksumAlgorithm}", part.Blob.Checksum.ToBase64());

    /// <summary>Returns the URL of the object, in the same style of addressing as the request.</summary>
    public static string GetLocation(S3Call call)
    {
        string path = call.Request.HostBucket is null ? $"{call.Request.Bucket}/{call.Key}" : call.Key;
        return $"{call.Http.Request.Scheme}://{call.Request["host"]}/{EscapePath(path)}";
    }

    private static S3Exception CreateNoSuchUpload() =>
        new(NoSuchUpload, "The upload does not exist. It may have been completed or aborted.");

    private static Task<UploadRecord?> FindAsync(S3Call call) =>
        call.Bucket.Uploads.FindAsync(call.Key, call.Request.Query["uploadId"], call.Token);

    /// <summary>Completes the upload from the listed parts, unless an earlier attempt has already done that.</summary>
    /// <returns>The version that this attempt or the earlier one has created.</returns>
    private static async Task<ObjectRecord> CompleteOrFindResultAsync(S3Call call, XElement[] listed)
    {
        string uploadId = call.Request.Query["uploadId"];
        string etag = GetETag(listed);
        Preconditions conditions = Preconditions.Parse(call.Request);
        try
        {
            Task<ObjectRecord> completing = call.Bucket.Uploads.CompleteAsync(
                call.Key,
                uploadId,
                assemble: (upload, parts) => Assemble(call, upload.Template, parts, listed, etag),
                check: conditions.CheckWrite,
                call.Token
            );
            return await call.Response.KeepAliveAsync(completing);
        }
        catch (S3Exception e) when (e.Error == NoSuchUpload)
        {
            // The client repeats the request if it has missed the response. The latest version is then its result.
            Task<ObjectRecord?> read = call.Bucket.FindAsync(call.Key, versionId: null, call.Token);
            ObjectRecord? latest = await call.Bucket.ConfirmAsync(read, call.Token);
            if (latest is not null && latest.UploadId == uploadId && latest.Etag == etag)
            {
                // The earlier attempt may also have failed after its commit, because its data was lost meanwhile.
                return await call.Response.KeepAliveAsync(call.Bucket.Uploads.VerifyAsync(latest, call.Token));
            }

            throw CreateNoSuchUpload();
        }
    }

    /// <summary>Parses the algorithm and the type of the checksum that the completed object is to have.</summary>
    /// <returns>Null if the request does not choose an algorithm.</returns>
    private static ChecksumRecord? ParseChecksumSettings(S3Request request)
    {
        string? algorithm = S3Checksum.ParseAlgorithm(request["x-amz-checksum-algorithm"]);
        string? type = request["x-amz-checksum-type"];

        // The type COMPOSITE is a hash of the parts' checksums, which the default algorithm (CRC64NVME) does not
        // support. FULL_OBJECT is a checksum of all the data, which only CRCs can derive from those of the parts.
        bool canBeComposite = algorithm is not null && algorithm != S3Checksum.Default;
        bool canBeFullObject = algorithm is not null && S3Checksum.IsCrc(algorithm);
        bool isValidType = type switch
        {
            null => true,
            "COMPOSITE" => canBeComposite,
            "FULL_OBJECT" => canBeFullObject,
            _ => false,
        };
        Require(isValidType, InvalidRequest, "The checksum type cannot be used with this algorithm.");
        if (algorithm is null)
        {
            return null;
        }

        // If the request does not choose a type, the checksum is composite where that is possible.
        bool isComposite = type is null ? canBeComposite : type == "COMPOSITE";
        return new ChecksumRecord { Algorithm = algorithm, IsComposite = isComposite };
    }

    /// <summary>Refuses a request that asks for SSE-S3 if the upload does not use it.</summary>
    private static void RequireSameEncryption(S3Call call, UploadRecord upload)
    {
        if (call.Request[ObjectEncryption.Header] is not null)
        {
            bool usesMasterKey = ObjectEncryption.UsesMasterKey(upload.Template.Encryption);
            Require(usesMasterKey, InvalidArgument, "The upload was not started with SSE-S3.");
        }
    }

    /// <summary>
    /// Completing an upload does not need its key, but a wrong or a lost one shows that the object would be unreadable.
    /// </summary>
    private static async Task CheckCipherKeyAsync(S3Call call, EncryptionRecord? encryption)
    {
        bool hasCustomerKey = call.Request[$"{ObjectEncryption.CustomerPrefix}key"] is not null;
        if (ObjectEncryption.UsesMasterKey(encryption) || hasCustomerKey)
        {
            await ObjectEncryption.GetKeyAsync(call, encryption);
        }
    }

    /// <summary>Gets the upload for an action that its initiator may also do.</summary>
    private static async Task<UploadRecord> AuthorizeAndGetAsync(S3Call call, string action)
    {
        UploadRecord? upload = await FindAsync(call);
        S3Authorizer.AuthorizeUploadAction(call, upload, action);
        return upload ?? throw CreateNoSuchUpload();
    }

    private static XElement DescribePart(ObjectRecord template, PartRecord part) =>
        Element(
            "Part",
            Element("PartNumber", part.Blob.PartNumber),
            Element("LastModified", FormatIsoTime(part.ModifiedMs)),
            Element("ETag", $"\"{part.Etag}\""),
            Element("Size", part.Blob.Size),
            DescribePartChecksum(template, part)
        );

    private static string GetPartETag(XElement listed) => listed.Get("ETag").Value.Trim('"');

    /// <summary>
    /// Returns the ETag of the object, which is the MD5 of the parts' ETags, followed by their number.
    /// </summary>
    /// <returns>
    /// An empty string if the listed ETags are malformed, in which case they will not match the parts.
    /// </returns>
    private static string GetETag(XElement[] listed)
    {
        string digits = string.Concat(listed.Select(GetPartETag));
        int expectedDigits = 2 * MD5.HashSizeInBytes * listed.Length;
        if (digits.Length != expectedDigits || !digits.All(char.IsAsciiHexDigit))
        {
            return "";
        }

        byte[] md5 = MD5.HashData(Convert.FromHexString(digits));
        return $"{Convert.ToHexStringLower(md5)}-{listed.Length}";
    }

    /// <summary>
    /// Checks the list in the request against the stored parts, and builds the object from the listed ones.
    /// </summary>
    private static (ObjectRecord Attributes, List<Blob> Blobs) Assemble(
        S3Call call,
        ObjectRecord template,
        List<PartRecord> stored,
        XElement[] listed,
        string etag
    )
    {
        call.Charge(stored.Count * WorkPrices.ListedEntry);
        List<PartRecord> parts = SelectParts(stored, listed);
        List<Blob> blobs = parts.ConvertAll(static part => part.Blob);
        CheckSizes(call.Request, blobs);

        ObjectRecord result = ObjectAttributes.ApplyDefaultRetention(call, template.Clone());
        result.Etag = etag;
        result.Parts = parts.Count;

        result.Checksum = CombineChecksums(template, parts, blobs);

        CheckChecksumHeaders(call.Request, result);
        return (result, blobs);
    }

    /// <summary>
    /// Derives the checksum of an object from those of its parts, or returns null if their algorithms differ. A
    /// composite checksum is a hash of the parts' checksums, rather than a checksum of the data.
    /// </summary>
    private static ChecksumRecord? CombineChecksums(ObjectRecord template, List<PartRecord> parts, List<Blob> blobs)
    {
        // Even if the client did not ask for a checksum, the parts' CRCs give one for the entire object.
        string algorithm = parts[0].ChecksumAlgorithm;
        bool hasOneAlgorithm = parts.TrueForAll(part => part.ChecksumAlgorithm == algorithm);
        bool isComposite = template.Checksum?.IsComposite ?? !S3Checksum.IsCrc(algorithm);
        return hasOneAlgorithm ? S3Checksum.Combine(algorithm, isComposite, blobs) : null;
    }

    /// <summary>
    /// Returns the stored part for each one that the request lists. It refuses a list that is out of order, or that
    /// does not match the stored parts.
    /// </summary>
    private static List<PartRecord> SelectParts(List<PartRecord> stored, XElement[] listed)
    {
        Dictionary<long, PartRecord> byNumber = stored.ToDictionary(static part => (long)part.Blob.PartNumber);
        long[] numbers = [.. listed.Select(static xml => xml.FindNumber("PartNumber") ?? 0)];
        for (int i = 1; i < numbers.Length; i++)
        {
            Require(numbers[i - 1] < numbers[i], InvalidPartOrder, "The parts are not in ascending order.");
        }

        List<PartRecord> parts = [];
        foreach ((XElement xml, long number) in listed.Zip(numbers))
        {
            if (!byNumber.TryGetValue(number, out PartRecord? part) || !IsSamePart(xml, part))
            {
                throw new S3Exception(
                    InvalidPart,
                    $"Part {number} has not been uploaded, or has another ETag or checksum."
                );
            }

            parts.Add(part);
        }

        return parts;
    }

    /// <summary>
    /// Whether the ETag of a listed part, and each checksum that is listed with it, match a stored part.
    /// </summary>
    private static bool IsSamePart(XElement listed, PartRecord part)
    {
        if (part.Etag != GetPartETag(listed))
        {
            return false;
        }

        IEnumerable<XElement> checksums = listed
            .Elements()
            .Where(static e => e.Name.LocalName.HasPrefix("Checksum") && e.Value != "");
        return checksums.All(e =>
            e.Name == $"Checksum{part.ChecksumAlgorithm}" && e.Value == part.Blob.Checksum.ToBase64()
        );
    }

    private static void CheckSizes(S3Request request, List<Blob> blobs)
    {
        Require(
            blobs.SkipLast(1).All(static blob => blob.Size >= MinPartBytes),
            EntityTooSmall,
            "Each part except the last needs at least 5 MiB."
        );

        long size = blobs.Sum(static blob => blob.Size);
        long? expectedSize = S3Request.ParseCount("x-amz-mp-object-size", request["x-amz-mp-object-size"]);
        Require(expectedSize is null || expectedSize == size, InvalidRequest, $"The size of the object is {size}.");
    }

    /// <summary>Checks what the headers claim about the checksum of the completed object.</summary>
    private static void CheckChecksumHeaders(S3Request request, ObjectRecord result)
    {
        ChecksumRecord? checksum = result.Checksum;

        // The request can state the value of the checksum, its type, both or neither.
        (string? algorithm, string? value) = S3Checksum.FindHeader(request);
        if (algorithm is not null)
        {
            string mismatch = $"The object does not match its {algorithm}.";
            Require(checksum is not null && checksum.Algorithm == algorithm, BadDigest, mismatch);

            // FormatChecksum appends "-N", the number of parts, to a composite checksum. The client may omit that.
            bool isSameValue = value == ObjectAttributes.FormatChecksum(result) || value == checksum.Value.ToBase64();
            Require(isSameValue, BadDigest, mismatch);
        }

        string? type = request["x-amz-checksum-type"];
        if (type is not null)
        {
            bool isSameType = checksum is not null && type == ObjectAttributes.GetChecksumType(checksum);
            Require(isSameType, BadDigest, "The upload was started with another checksum type.");
        }
    }

    /// <summary>Where a new part is stored.</summary>
    /// <param name="Template">The attributes of the future object. Its ID is that of the upload.</param>
    public readonly record struct PartTarget(ObjectRecord Template, int Number, byte[]? CipherKey);
}
