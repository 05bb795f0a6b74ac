using Cairn.Buckets.Index;
using Cairn.S3.Config;

namespace Cairn.S3.Api;

/// <summary>Converts between the attributes of an object and headers.</summary>
internal static class ObjectAttributes
{
    public const string MetadataPrefix = "x-amz-meta-";
    public const string StorageClass = "STANDARD";
    public const long MaxPutBytes = 5L << 30;

    /// <summary>Four times S3's limit on user metadata, which some applications exceed.</summary>
    private const int MaxHeaderBytes = 8 << 10;

    /// <summary>The standard headers that are stored, and that the query of a GET can override.</summary>
    public static readonly string[] ContentHeaders =
    [
        "cache-control",
        "content-disposition",
        "content-encoding",
        "content-language",
        "content-type",
        "expires",
    ];

    public static bool IsStoredHeader(string name) =>
        ContentHeaders.Contains(name) || name.HasPrefix(MetadataPrefix) || name == "x-amz-website-redirect-location";

    /// <summary>Authorizes the creation of an object, and returns the attributes that the request gives it.</summary>
    public static async Task<ObjectRecord> FromRequestAsync(S3Call call)
    {
        (S3Request request, BucketConfig config, string bucketOwner) = (
            call.Request,
            call.Config,
            call.Config.Record.Owner
        );
        call.NewTags = request["x-amz-tagging"] is { } tags ? TagSet.FromHeader(tags) : call.NewTags;
        call.IsUpload = true;
        call.Authorize("PutObject", AccessControlList.Write);
        Require(
            request["x-amz-storage-class"] is null or StorageClass or "REDUCED_REDUNDANCY",
            InvalidStorageClass,
            $"The only storage class is {StorageClass}."
        );

        bool isGift = request["x-amz-acl"] == "bucket-owner-full-control",
            isEnforced = config.Ownership == BucketConfig.OwnerEnforced;
        string owner =
            isEnforced || (isGift && config.Ownership == BucketConfig.OwnerPreferred)
                ? bucketOwner
                : call.User ?? bucketOwner;
        List<Pair>? grants = AccessControlList.FromHeaders(request, owner, bucketOwner);
        Require(
            !isEnforced || grants is null || isGift || (call.User == bucketOwner && request["x-amz-acl"] == "private"),
            AccessControlListNotSupported,
            "The bucket does not allow ACLs."
        );

        // Headers must not get around a policy that denies the separate operations.
        Require(
            grants is null || call.IsNotDenied("PutObjectAcl"),
            AccessDenied,
            "Access denied: s3:PutObjectAcl is not allowed."
        );
        Require(
            call.NewTags.Length == 0 || call.IsNotDenied("PutObjectTagging"),
            AccessDenied,
            "Access denied: s3:PutObjectTagging is not allowed."
        );
        Require(
            grants?.Any(AccessControlList.IsPublic) != true || call.IsAllowed("PutObjectAcl", AccessControlList.Write),
            AccessDenied,
            "Access denied: s3:PutObjectAcl is not allowed."
        );
        ObjectRecord result = new()
        {
            Owner = owner,
            Tags = { call.NewTags },
            Headers = { GetStoredHeaders(request) },
            Grants =
            {
                grants is null ? AccessControlList.CreatePrivate(owner) : await call.ResolveGrantsAsync(grants),
            },
        };
        ReadObjectLock(call, result);
        result.Encryption = await ObjectEncryption.ChooseAsync(call);
        return result;
    }

    /// <summary>
    /// Applies the bucket's default retention, which counts from the moment at which the object is created.
    /// </summary>
    public static ObjectRecord ApplyDefaultRetention(S3Call call, ObjectRecord created)
    {
        if (created.RetentionMode == "" && call.Config.DefaultRetention is var (mode, durationMs))
        {
            (created.RetentionMode, created.RetainUntilMs) = (mode, call.NowMs + durationMs);
        }

        return created;
    }

    public static bool ParseFlag(S3Request request, string header) =>
        request[header] is { } text
        && (
            bool.TryParse(text, out bool value)
                ? value
                : throw new S3Exception(InvalidArgument, $"{header} must be true or false.")
        );

    /// <summary>Sets the headers that responses to both reads and writes of an object have.</summary>
    public static void DescribeVersion(S3Call call, ObjectRecord version)
    {
        call.SetHeader("etag", $"\"{version.Etag}\"");
        call.SetVersion(version.IsNull && call.Request.Method is ("PUT" or "POST") ? null : version);
        (long? expiry, string id) = call
            .Config.Lifecycle.Select(rule => (Time: rule.GetExpiry(call.Key, version, LifecycleRule.DayMs), rule.Id))
            .Where(static rule => rule.Time is not null)
            .DefaultIfEmpty()
            .MinBy(static rule => rule.Time);
        if (expiry is not null && version.NoncurrentMs == 0)
        {
            call.SetHeader(
                "x-amz-expiration",
                $"expiry-date=\"{FormatHttpTime(expiry.Value)}\", rule-id=\"{Uri.EscapeDataString(id)}\""
            );
        }
    }

    public static string FormatChecksum(ObjectRecord version) =>
        version.Checksum.Value.ToBase64() + (version.Checksum.IsComposite ? $"-{version.Parts}" : "");

    public static string GetChecksumType(ChecksumRecord checksum) => checksum.IsComposite ? "COMPOSITE" : "FULL_OBJECT";

    /// <param name="part">The part whose checksum is wanted instead of the object's.</param>
    public static void SetChecksumHeaders(S3Call call, ObjectRecord version, Blob? part = null)
    {
        if (version.Checksum is { } checksum)
        {
            call.SetHeader(
                S3Checksum.GetHeader(checksum.Algorithm),
                part?.Checksum.ToBase64() ?? FormatChecksum(version)
            );
            call.SetHeader("x-amz-checksum-type", GetChecksumType(checksum));
        }
    }

    public static XElement[] DescribeChecksum(ObjectRecord version) =>
        version.Checksum is not { } checksum
            ? []
            :
            [
                Element($"Checksum{checksum.Algorithm}", FormatChecksum(version)),
                Element("ChecksumType", GetChecksumType(checksum)),
            ];

    public static XElement[] DescribeAlgorithm(ChecksumRecord? checksum) =>
        checksum is null
            ? []
            : [Element("ChecksumAlgorithm", checksum.Algorithm), Element("ChecksumType", GetChecksumType(checksum))];

    public static void RequireObjectLock(S3Call call) =>
        Require(call.Config.HasObjectLock, InvalidRequest, "The bucket does not have object lock.");

    private static List<Pair> GetStoredHeaders(S3Request request)
    {
        List<Pair> headers =
        [
            .. from header in request.Headers
            where IsStoredHeader(header.Key)
            let value = header.Key != "content-encoding"
            || !header.Value.Contains("aws-chunked", StringComparison.Ordinal)
                ? header.Value
                : string.Join(
                    ", ",
                    header
                        .Value.Split(',', StringSplitOptions.TrimEntries)
                        .Where(static coding => coding != "aws-chunked")
                )
            where value.Length > 0 || header.Key != "content-encoding"
            select new Pair { Name = header.Key, Value = value },
        ];
        Require(
            headers.Sum(static h => h.Name.Length + h.Value.Length) <= MaxHeaderBytes,
            MetadataTooLarge,
            "The metadata is larger than 8 KiB."
        );
        Require(
            headers.All(static h =>
                IsValidHeaderValue(h.Value)
                && h.Name.All(static c => char.IsAsciiLetterOrDigit(c) || "!#$%&'*+-.^_`|~".Contains(c))
            ),
            InvalidArgument,
            "The metadata contains a character that is not allowed in a header."
        );
        return headers;
    }

    private static void ReadObjectLock(S3Call call, ObjectRecord result)
    {
        string? mode = call.Request["x-amz-object-lock-mode"],
            until = call.Request["x-amz-object-lock-retain-until-date"];
        if ((mode ?? until) is not null)
        {
            RequireObjectLock(call);
            call.Authorize("PutObjectRetention");
            Require(
                mode is VersionRules.Governance or VersionRules.Compliance,
                InvalidArgument,
                "The object lock mode is missing or invalid."
            );
            (result.RetentionMode, result.RetainUntilMs) = (mode, TryParseIsoTime(until) ?? 0);
            Require(
                result.RetainUntilMs > call.NowMs,
                InvalidArgument,
                "The retention date must be in the future, in ISO 8601."
            );
        }

        if (call.Request["x-amz-object-lock-legal-hold"] is { } hold)
        {
            RequireObjectLock(call);
            call.Authorize("PutObjectLegalHold");
            Require(hold is "ON" or "OFF", InvalidArgument, "A legal hold is ON or OFF.");
            result.LegalHold = hold == "ON";
        }
    }
}
