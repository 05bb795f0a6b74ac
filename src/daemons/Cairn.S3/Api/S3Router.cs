using Cairn.S3.Config;

namespace Cairn.S3.Api;

/// <summary>An operation of the API.</summary>
/// <param name="IsConditional">Whether it evaluates the conditional headers. Other writes refuse them.</param>
internal readonly record struct S3Operation(string Name, Func<S3Call, Task> RunAsync, bool IsConditional = false);

/// <summary>Selects the operation for a request, and refuses everything that would not be honored.</summary>
internal static class S3Router
{
    /// <summary>
    /// The x-amz-* headers that are accepted, without that prefix. Metadata and checksums are accepted too.
    /// </summary>
    private const string KnownHeaderList = """
        acl algorithm api-version bucket-object-lock-enabled bucket-object-lock-token bypass-governance-retention
        content-sha256 copy-source copy-source-if-match copy-source-if-modified-since copy-source-if-none-match
        copy-source-if-unmodified-since copy-source-range copy-source-server-side-encryption-customer-algorithm
        copy-source-server-side-encryption-customer-key copy-source-server-side-encryption-customer-key-md5 credential
        date decoded-content-length expected-bucket-owner expires grant-full-control grant-read grant-read-acp
        grant-write grant-write-acp if-match-last-modified-time if-match-size max-parts metadata-directive
        mp-object-size object-attributes object-lock-legal-hold object-lock-mode object-lock-retain-until-date
        object-ownership optional-object-attributes part-number-marker request-payer sdk-checksum-algorithm
        security-token server-side-encryption server-side-encryption-customer-algorithm
        server-side-encryption-customer-key server-side-encryption-customer-key-md5 signature signedheaders
        source-expected-bucket-owner storage-class tagging tagging-directive te trailer
        transition-default-minimum-object-size user-agent website-redirect-location object-annotation-directive
        server-side-encryption-bucket-key-enabled
        """;

    private static readonly HashSet<string> KnownHeaders =
    [
        .. KnownHeaderList.Split([' ', '\n']).Select(static name => $"x-amz-{name}"),
    ];

    private static readonly string[] Creations = ["PutObject", "CopyObject", "CreateMultipartUpload"];

    /// <summary>The writes that honor the headers with each prefix.</summary>
    private static readonly (string Prefix, string[] Operations)[] HeaderUses =
    [
        ("x-amz-copy-source-range", ["UploadPartCopy"]),
        ("x-amz-copy-source", ["CopyObject", "UploadPartCopy"]),
        ("x-amz-object-lock-", Creations),
        ("x-amz-tagging", Creations),
    ];

    public static S3Operation Route(S3Request request)
    {
        string[] subresources = [.. request.Query.Keys.Where(S3Request.Subresources.Contains)];
        Require(
            subresources.Length <= 1,
            InvalidRequest,
            $"The parameters {string.Join(" and ", subresources)} cannot be combined."
        );
        string subresource = subresources.FirstOrDefault("");
        S3Operation operation = FindOperation(request, subresource) ?? throw CreateNotImplemented(request, subresource);

        CheckHeaders(request);
        if (request.Method is "PUT" or "POST" or "DELETE")
        {
            CheckWrite(request, operation, subresource);
        }

        return operation;
    }

    /// <summary>Refuses every x-amz-* header that is not implemented.</summary>
    public static void CheckHeaders(S3Request request)
    {
        string? unknown = request.Headers.Keys.FirstOrDefault(static name =>
            name.HasPrefix("x-amz-") && !IsKnownHeader(name)
        );
        Require(unknown is null, NotImplemented, $"The header {unknown} is not implemented.");
    }

    private static bool IsKnownHeader(string name) =>
        KnownHeaders.Contains(name)
        || name.HasPrefix(ObjectAttributes.MetadataPrefix)
        || name.HasPrefix(S3Checksum.HeaderPrefix);

    private static S3Exception CreateNotImplemented(S3Request request, string subresource)
    {
        string what = subresource == "" ? request.Method : $"{request.Method} ?{subresource}";
        return new S3Exception(NotImplemented, $"{what} is not implemented here.");
    }

    /// <summary>Refuses a write if any of its parameters or headers would be ignored.</summary>
    private static void CheckWrite(S3Request request, S3Operation operation, string subresource)
    {
        // An unknown subresource must not be taken for a request to overwrite or delete the object.
        string? unknown = request.Query.Keys.FirstOrDefault(name =>
            name != subresource && !IsWriteParameter(request, name)
        );
        Require(unknown is null, NotImplemented, $"The query parameter {unknown} is not implemented.");

        Require(
            operation.IsConditional || Preconditions.Parse(request) == Preconditions.None,
            NotImplemented,
            $"Conditional headers are not implemented for {operation.Name}."
        );

        RequireHeadersHonored(request, operation);

        if (request["x-amz-copy-source"] is not null)
        {
            string? checksum = S3Checksum.FindHeader(request).Value;
            Require(checksum is null, NotImplemented, "Verifying the checksum of a copy is not implemented.");
        }

        Require(request["content-range"] is null, NotImplemented, "Writing a range is not implemented.");
    }

    /// <summary>Refuses headers, such as those for tags, that only other operations honor.</summary>
    private static void RequireHeadersHonored(S3Request request, S3Operation operation)
    {
        foreach ((string prefix, string[] operations) in HeaderUses)
        {
            bool isHonored = operations.Contains(operation.Name);
            if (!isHonored && request.Headers.Keys.Any(name => name.HasPrefix(prefix)))
            {
                throw new S3Exception(InvalidArgument, $"{operation.Name} does not accept the headers {prefix}*.");
            }
        }
    }

    private static bool IsWriteParameter(S3Request request, string name)
    {
        bool isPresignedV2 = request.Query.ContainsKey("AWSAccessKeyId");
        return name switch
        {
            "x-id" or "versionId" => true,
            "partNumber" => request.Method == "PUT",
            "AWSAccessKeyId" or "Expires" or "Signature" or "content-type" or "content-md5" => isPresignedV2,

            // The x-amz-* parameters are treated as headers, and are checked with those.
            _ => name.StartsWith("x-amz-", StringComparison.OrdinalIgnoreCase),
        };
    }

    /// <returns>Null if the request is for an operation that is not implemented.</returns>
    private static S3Operation? FindOperation(S3Request request, string subresource)
    {
        if (request.Method == "OPTIONS")
        {
            return new S3Operation("Preflight", BucketApi.PreflightAsync);
        }

        if (request.Bucket == "")
        {
            bool isListing = request.Method is ("GET" or "HEAD") && request.Key == "" && subresource == "";
            return isListing ? new S3Operation("ListBuckets", ListingApi.ListBucketsAsync) : null;
        }

        return request.Key == "" ? RouteBucket(request.Method, subresource) : RouteObject(request, subresource);
    }

    private static S3Operation? RouteBucket(string method, string subresource) =>
        (method, subresource) switch
        {
            ("PUT", "") => new("CreateBucket", BucketApi.CreateAsync),
            ("HEAD", "") => new("HeadBucket", BucketApi.HeadAsync),
            ("DELETE", "") => new("DeleteBucket", BucketApi.DeleteAsync),
            ("GET", "") => new("ListObjects", ListingApi.ListObjectsAsync),
            ("GET", "versions") => new("ListObjectVersions", ListingApi.ListVersionsAsync),
            ("GET", "uploads") => new("ListMultipartUploads", ListingApi.ListUploadsAsync),
            ("POST", "") => new("PostObject", FormApi.PostAsync),
            ("POST", "delete") => new("DeleteObjects", ObjectApi.DeleteManyAsync),
            ("GET", "location") => new("GetBucketLocation", BucketApi.GetLocationAsync),
            ("GET", "policyStatus") => new("GetBucketPolicyStatus", BucketApi.GetPolicyStatusAsync),
            ("GET", "acl") => new("GetBucketAcl", BucketApi.GetAclAsync),
            ("PUT", "acl") => new("PutBucketAcl", BucketApi.PutAclAsync),
            ("GET", "versioning") => new("GetBucketVersioning", BucketApi.GetVersioningAsync),
            ("PUT", "versioning") => new("PutBucketVersioning", BucketApi.PutVersioningAsync),
            ("GET", "notification") => new("GetBucketNotificationConfiguration", NotificationApi.GetAsync),
            ("PUT", "notification") => new("PutBucketNotificationConfiguration", NotificationApi.PutAsync),
            ("DELETE", "object-lock") => null,
            _ => RouteDocument(method, subresource),
        };

    /// <summary>Selects the operation on a configuration document, such as the policy or the CORS rules.</summary>
    private static S3Operation? RouteDocument(string method, string subresource)
    {
        if (!BucketConfig.Kinds.TryGetValue(subresource, out DocumentKind? kind))
        {
            return null;
        }

        return method switch
        {
            "GET" => new($"Get{kind.Action}", call => BucketApi.GetDocumentAsync(call, subresource)),
            "PUT" => new($"Put{kind.Action}", call => BucketApi.PutDocumentAsync(call, subresource)),
            "DELETE" => new($"Delete{kind.Action}", call => BucketApi.DeleteDocumentAsync(call, subresource)),
            _ => null,
        };
    }

    /// <summary>
    /// Selects the operation on an object, or returns null if the request is for one that is not implemented.
    /// </summary>
    private static S3Operation? RouteObject(S3Request request, string subresource)
    {
        S3Request.CheckKey(request.Key);
        bool isCopy = request["x-amz-copy-source"] is not null;
        bool namesPartOrVersion = request.Query.ContainsKey("partNumber") || request.Query.ContainsKey("versionId");
        return (request.Method, subresource) switch
        {
            ("GET", "") => new("GetObject", ObjectApi.GetAsync),
            ("HEAD", "") => new("HeadObject", ObjectApi.GetAsync),

            // A PUT that names a part or a version must not be taken for a request to overwrite the object.
            ("PUT", "") when namesPartOrVersion => null,
            ("PUT", "") => isCopy
                ? new("CopyObject", CopyApi.CopyObjectAsync, IsConditional: true)
                : new("PutObject", ObjectApi.PutAsync, IsConditional: true),
            ("DELETE", "") => new("DeleteObject", ObjectApi.DeleteAsync, IsConditional: true),
            ("POST", "uploads") => new("CreateMultipartUpload", MultipartApi.CreateAsync),
            ("PUT", "uploadId") => isCopy
                ? new("UploadPartCopy", CopyApi.CopyPartAsync)
                : new("UploadPart", MultipartApi.PutPartAsync),
            ("GET", "uploadId") => new("ListParts", MultipartApi.ListPartsAsync),
            ("POST", "uploadId") => new("CompleteMultipartUpload", MultipartApi.CompleteAsync, IsConditional: true),
            ("DELETE", "uploadId") => new("AbortMultipartUpload", MultipartApi.AbortAsync),
            ("GET", "attributes") => new("GetObjectAttributes", AttributeApi.GetAttributesAsync),
            ("GET", "acl") => new("GetObjectAcl", AttributeApi.GetAclAsync),
            ("PUT", "acl") => new("PutObjectAcl", AttributeApi.PutAclAsync),
            ("GET", "tagging") => new("GetObjectTagging", AttributeApi.GetTagsAsync),
            ("PUT", "tagging") => new("PutObjectTagging", AttributeApi.PutTagsAsync),
            ("DELETE", "tagging") => new("DeleteObjectTagging", AttributeApi.DeleteTagsAsync),
            ("GET", "retention") => new("GetObjectRetention", AttributeApi.GetRetentionAsync),
            ("PUT", "retention") => new("PutObjectRetention", AttributeApi.PutRetentionAsync),
            ("GET", "legal-hold") => new("GetObjectLegalHold", AttributeApi.GetLegalHoldAsync),
            ("PUT", "legal-hold") => new("PutObjectLegalHold", AttributeApi.PutLegalHoldAsync),
            _ => null,
        };
    }
}
