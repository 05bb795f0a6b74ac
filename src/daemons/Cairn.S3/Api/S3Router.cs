using Cairn.S3.Config;

namespace Cairn.S3.Api;

/// <summary>An operation of the API.</summary>
/// <param name="IsConditional">Whether it evaluates the conditional headers. Other writes refuse them.</param>
internal readonly record struct S3Operation(string Name, Func<S3Call, Task> RunAsync, bool IsConditional = false);

/// <summary>Selects the operation for a request, and refuses everything that would not be honored.</summary>
internal static class S3Router
{
    private static readonly HashSet<string> KnownHeaders =
    [
        .. """
            acl algorithm api-version bucket-object-lock-enabled bucket-object-lock-token bypass-governance-retention content-sha256 copy-source
            copy-source-if-match copy-source-if-modified-since copy-source-if-none-match copy-source-if-unmodified-since copy-source-range
            copy-source-server-side-encryption-customer-algorithm copy-source-server-side-encryption-customer-key
            copy-source-server-side-encryption-customer-key-md5 credential date decoded-content-length expected-bucket-owner expires
            grant-full-control grant-read grant-read-acp grant-write grant-write-acp if-match-last-modified-time if-match-size max-parts
            metadata-directive mp-object-size object-attributes object-lock-legal-hold object-lock-mode object-lock-retain-until-date
            object-ownership optional-object-attributes part-number-marker request-payer sdk-checksum-algorithm server-side-encryption
            server-side-encryption-customer-algorithm server-side-encryption-customer-key server-side-encryption-customer-key-md5 signature
            signedheaders source-expected-bucket-owner storage-class tagging tagging-directive te trailer transition-default-minimum-object-size
            user-agent website-redirect-location object-annotation-directive server-side-encryption-bucket-key-enabled
            """.Split([' ', '\n']).Select(static name => $"x-amz-{name}"),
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
        S3Operation operation = (
            request.Method == "OPTIONS" ? new("Preflight", BucketApi.PreflightAsync)
            : request.Bucket == ""
                ? (
                    request is { Method: "GET" or "HEAD", Key: "" } && subresource == ""
                        ? new("ListBuckets", ListingApi.ListBucketsAsync)
                        : null
                )
            : request.Key == "" ? RouteBucket(request.Method, subresource)
            : RouteObject(request, subresource)
        )
            ?? throw new S3Exception(
                NotImplemented,
                $"{request.Method}{(subresource == "" ? "" : $" ?{subresource}")} is not implemented here."
            );
        CheckHeaders(request);
        if (request.Method is "PUT" or "POST" or "DELETE")
        {
            // An unknown subresource must not be taken for a request to overwrite or delete the object.
            string? unknown = request.Query.Keys.FirstOrDefault(name =>
                name != subresource
                && !IsWriteParameter(request, name)
                && !name.StartsWith("x-amz-", StringComparison.OrdinalIgnoreCase)
            );
            Require(unknown is null, NotImplemented, $"The query parameter {unknown} is not implemented.");
            Require(
                operation.IsConditional || Preconditions.Parse(request) == Preconditions.None,
                NotImplemented,
                $"Conditional headers are not implemented for {operation.Name}."
            );
            string? unused = HeaderUses
                .Where(use => !use.Operations.Contains(operation.Name))
                .Select(static use => use.Prefix)
                .FirstOrDefault(prefix => request.Headers.Keys.Any(name => name.HasPrefix(prefix)));
            Require(unused is null, InvalidArgument, $"{operation.Name} does not accept the headers {unused}*.");
            Require(
                request["x-amz-copy-source"] is null || (S3Checksum.FindHeader(request).Value is null),
                NotImplemented,
                "Verifying the checksum of a copy is not implemented."
            );
            Require(request["content-range"] is null, NotImplemented, "Writing a range is not implemented.");
        }

        return operation;
    }

    public static void CheckHeaders(S3Request request)
    {
        string? unknown = request.Headers.Keys.FirstOrDefault(static name =>
            name.HasPrefix("x-amz-")
            && !KnownHeaders.Contains(name)
            && !name.HasPrefix(ObjectAttributes.MetadataPrefix)
            && !name.HasPrefix(S3Checksum.HeaderPrefix)
        );
        Require(unknown is null, NotImplemented, $"The header {unknown} is not implemented.");
    }

    private static bool IsWriteParameter(S3Request request, string name) =>
        name switch
        {
            "partNumber" => request.Method == "PUT",
            "AWSAccessKeyId" or "Expires" or "Signature" or "content-type" or "content-md5" =>
                request.Query.ContainsKey("AWSAccessKeyId"),
            _ => name is "x-id" or "versionId",
        };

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
            ("DELETE", "object-lock") => null,
            _ => !BucketConfig.Kinds.TryGetValue(subresource, out DocumentKind? kind)
                ? null
                : method switch
                {
                    "GET" => new($"Get{kind.Action}", call => BucketApi.GetDocumentAsync(call, subresource)),
                    "PUT" => new($"Put{kind.Action}", call => BucketApi.PutDocumentAsync(call, subresource)),
                    "DELETE" => new($"Delete{kind.Action}", call => BucketApi.DeleteDocumentAsync(call, subresource)),
                    _ => null,
                },
        };

    private static S3Operation? RouteObject(S3Request request, string subresource)
    {
        S3Request.CheckKey(request.Key);
        bool isCopy = request["x-amz-copy-source"] is not null;
        return (request.Method, subresource) switch
        {
            ("GET", "") => new("GetObject", ObjectApi.GetAsync),
            ("HEAD", "") => new("HeadObject", ObjectApi.GetAsync),
            ("PUT", "") when (request.GetQuery("partNumber") ?? request.GetQuery("versionId")) is not null => null,
            ("PUT", "") => isCopy
                ? new("CopyObject", CopyApi.CopyObjectAsync, true)
                : new("PutObject", ObjectApi.PutAsync, true),
            ("DELETE", "") => new("DeleteObject", ObjectApi.DeleteAsync, true),
            ("POST", "uploads") => new("CreateMultipartUpload", MultipartApi.CreateAsync),
            ("PUT", "uploadId") => isCopy
                ? new("UploadPartCopy", CopyApi.CopyPartAsync)
                : new("UploadPart", MultipartApi.PutPartAsync),
            ("GET", "uploadId") => new("ListParts", MultipartApi.ListPartsAsync),
            ("POST", "uploadId") => new("CompleteMultipartUpload", MultipartApi.CompleteAsync, true),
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
