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
        S3Request request = call.Request;

        // The conditions of a policy can test the new tags, so those are parsed before anything is authorized.
        string? tagging = request["x-amz-tagging"];
        if (tagging is not null)
        {
            call.PolicyContext.NewTags = TagSet.FromHeader(tagging);
        }

        // An ACL (access control list) is optional. Without one, the object is private to its owner.
        string owner = ChooseOwner(call);
        List<Pair>? requestedAcl = AccessControlList.FromHeaders(request, owner, call.Config.Record.Owner);
        CreationOptions options =
            GetOptions(call) | AccessControlList.Classify(requestedAcl, owner, call.Config.Record.Owner);
        S3Authorizer.AuthorizeCreation(call, call.Config, "PutObject", options);

        Require(
            request["x-amz-storage-class"] is null or StorageClass or "REDUCED_REDUNDANCY",
            InvalidStorageClass,
            $"The only storage class is {StorageClass}."
        );
        if (requestedAcl is not null)
        {
            RequireAclSupported(call);
        }

        ObjectRecord result = new() { Owner = owner };
        result.Tags.Add(call.PolicyContext.NewTags);
        result.Headers.Add(GetStoredHeaders(request));

        List<Pair> grants = requestedAcl is null
            ? AccessControlList.CreatePrivate(owner)
            : await S3Users.ResolveGrantsAsync(call, requestedAcl);
        result.Grants.Add(grants);

        ApplyRetentionHeaders(call, result);
        ApplyLegalHoldHeader(call, result);

        result.Encryption = await ObjectEncryption.ChooseAsync(call);
        return result;
    }

    /// <summary>
    /// Applies the bucket's default retention, which counts from the moment at which the object is created.
    /// </summary>
    public static ObjectRecord ApplyDefaultRetention(S3Call call, ObjectRecord created)
    {
        // Without the default retention, an object would silently lack its protection.
        Require(
            created.RetentionMode != "" || !call.Config.Problems.ContainsKey("object-lock"),
            InvalidBucketState,
            "The default retention of the bucket is unknown. Replace its object lock configuration."
        );

        BucketConfig.RetentionPeriod? retention = call.Config.DefaultRetention;
        if (created.RetentionMode == "" && retention is not null)
        {
            // The limit may have been lowered since the default was set. A refusal would block all uploads.
            created.RetentionMode = retention.Mode;
            created.RetainUntilMs = call.NowMs + Math.Min(retention.DurationMs, call.MaxRetention.DurationMs);
        }

        return created;
    }

    /// <summary>Parses a header that is true or false. A missing header is false.</summary>
    public static bool ParseFlag(S3Request request, string header)
    {
        string? text = request[header];
        if (text is null)
        {
            return false;
        }

        if (!bool.TryParse(text, out bool value))
        {
            throw new S3Exception(InvalidArgument, $"{header} must be true or false.");
        }

        return value;
    }

    /// <summary>Sets the headers that responses to both reads and writes of an object have.</summary>
    public static void DescribeVersion(S3Call call, ObjectRecord version)
    {
        call.Response.SetHeader("etag", $"\"{version.Etag}\"");

        bool hasWrittenNullVersion = version.IsNull && call.Request.Method is ("PUT" or "POST");
        if (!hasWrittenNullVersion)
        {
            call.Response.SetVersion(version);
        }

        bool isCurrent = version.NoncurrentMs == 0;
        if (isCurrent)
        {
            DescribeExpiration(call, version);
        }
    }

    /// <summary>Formats the checksum of an object. A composite one ends with the number of parts.</summary>
    public static string FormatChecksum(ObjectRecord version)
    {
        string value = version.Checksum.Value.ToBase64();
        return version.Checksum.IsComposite ? $"{value}-{version.Parts}" : value;
    }

    public static string GetChecksumType(ChecksumRecord checksum) => checksum.IsComposite ? "COMPOSITE" : "FULL_OBJECT";

    /// <param name="part">The part whose checksum is wanted instead of the object's.</param>
    public static void SetChecksumHeaders(S3Call call, ObjectRecord version, Blob? part = null)
    {
        ChecksumRecord? checksum = version.Checksum;
        if (checksum is null)
        {
            return;
        }

        string value = part is null ? FormatChecksum(version) : part.Checksum.ToBase64();
        call.Response.SetHeader(S3Checksum.GetHeader(checksum.Algorithm), value);
        call.Response.SetHeader("x-amz-checksum-type", GetChecksumType(checksum));
    }

    public static XElement[] DescribeChecksum(ObjectRecord version)
    {
        ChecksumRecord? checksum = version.Checksum;
        if (checksum is null)
        {
            return [];
        }

        XElement value = Element($"Checksum{checksum.Algorithm}", FormatChecksum(version));
        return [value, Element("ChecksumType", GetChecksumType(checksum))];
    }

    public static XElement[] DescribeAlgorithm(ChecksumRecord? checksum)
    {
        if (checksum is null)
        {
            return [];
        }

        return [Element("ChecksumAlgorithm", checksum.Algorithm), Element("ChecksumType", GetChecksumType(checksum))];
    }

    public static void RequireObjectLock(S3Call call) =>
        Require(call.Config.HasObjectLock, InvalidRequest, "The bucket does not have object lock.");

    /// <summary>Returns what an upload asks for besides its data and its ACL.</summary>
    private static CreationOptions GetOptions(S3Call call)
    {
        S3Request request = call.Request;
        CreationOptions options = CreationOptions.None;
        if (call.PolicyContext.NewTags.Length > 0)
        {
            options |= CreationOptions.Tags;
        }

        if (request["x-amz-object-lock-mode"] is not null || request["x-amz-object-lock-retain-until-date"] is not null)
        {
            options |= CreationOptions.Retention;
        }

        if (request["x-amz-object-lock-legal-hold"] is not null)
        {
            options |= CreationOptions.LegalHold;
        }

        return options;
    }

    /// <summary>Returns the owner of a new object, according to the bucket's ownership controls.</summary>
    private static string ChooseOwner(S3Call call)
    {
        string bucketOwner = call.Config.Record.Owner;
        bool belongsToBucketOwner = call.Config.Ownership switch
        {
            BucketConfig.OwnerEnforced => true,
            BucketConfig.OwnerPreferred => call.Request["x-amz-acl"] == "bucket-owner-full-control",
            _ => false,
        };
        // A caller without owner rights could do nothing with an object that it owned.
        if (belongsToBucketOwner || !call.Caller.HasOwnerRights)
        {
            return bucketOwner;
        }

        return call.User!;
    }

    /// <summary>
    /// A bucket whose ACLs are disabled accepts only the canned ACLs that give its owner sole control.
    /// </summary>
    private static void RequireAclSupported(S3Call call)
    {
        if (call.Config.Ownership != BucketConfig.OwnerEnforced)
        {
            return;
        }

        string? cannedAcl = call.Request["x-amz-acl"];
        // A caller that an administrator has given policies is in the account of the bucket's owner, in terms of AWS.
        bool actsForOwner = call.User == call.Config.Record.Owner || call.Caller.Policies.Count > 0;
        bool isPrivateToOwner = cannedAcl == "private" && actsForOwner;
        Require(
            cannedAcl == "bucket-owner-full-control" || isPrivateToOwner,
            AccessControlListNotSupported,
            "The bucket does not allow ACLs."
        );
    }

    /// <summary>Reports the lifecycle rule that expires a current object first, if any rule does.</summary>
    private static void DescribeExpiration(S3Call call, ObjectRecord version)
    {
        LifecycleRule? earliestRule = null;
        long earliestMs = long.MaxValue;
        foreach (LifecycleRule rule in call.Config.Lifecycle)
        {
            long? expiryMs = rule.GetExpiry(call.Key, version, LifecycleRule.DayMs);
            if (expiryMs is not null && expiryMs < earliestMs)
            {
                earliestRule = rule;
                earliestMs = expiryMs.Value;
            }
        }

        if (earliestRule is not null)
        {
            string date = FormatHttpTime(earliestMs);
            string id = Uri.EscapeDataString(earliestRule.Id);
            call.Response.SetHeader("x-amz-expiration", $"expiry-date=\"{date}\", rule-id=\"{id}\"");
        }
    }

    /// <summary>
    /// Returns the headers of a request that are stored with the object, and refuses them if they are too large or
    /// invalid.
    /// </summary>
    private static List<Pair> GetStoredHeaders(S3Request request)
    {
        List<Pair> headers = [];
        foreach ((string name, string value) in request.Headers)
        {
            if (name == "content-encoding")
            {
                string encoding = RemoveAwsChunked(value);
                if (encoding != "")
                {
                    headers.Add(new Pair { Name = name, Value = encoding });
                }
            }
            else if (IsStoredHeader(name))
            {
                headers.Add(new Pair { Name = name, Value = value });
            }
        }

        int totalBytes = headers.Sum(static header => header.Name.Length + header.Value.Length);
        Require(totalBytes <= MaxHeaderBytes, MetadataTooLarge, "The metadata is larger than 8 KiB.");
        Require(
            headers.All(static header => IsValidHeaderValue(header.Value) && IsValidHeaderName(header.Name)),
            InvalidArgument,
            "The metadata contains a character that is not allowed in a header."
        );
        return headers;
    }

    /// <summary>
    /// Removes aws-chunked from a Content-Encoding, because the data is stored without that encoding.
    /// </summary>
    private static string RemoveAwsChunked(string encoding)
    {
        if (!encoding.Contains("aws-chunked", StringComparison.Ordinal))
        {
            return encoding;
        }

        string[] codings = encoding.Split(',', StringSplitOptions.TrimEntries);
        return string.Join(", ", codings.Where(static coding => coding != "aws-chunked"));
    }

    private static bool IsValidHeaderName(string name) =>
        name.All(static c => char.IsAsciiLetterOrDigit(c) || "!#$%&'*+-.^_`|~".Contains(c));

    /// <summary>Applies the retention in the headers, if there is one, to a new object.</summary>
    private static void ApplyRetentionHeaders(S3Call call, ObjectRecord result)
    {
        string? mode = call.Request["x-amz-object-lock-mode"];
        string? until = call.Request["x-amz-object-lock-retain-until-date"];
        if (mode is null && until is null)
        {
            return;
        }

        RequireObjectLock(call);
        Require(
            mode is VersionRules.Governance or VersionRules.Compliance,
            InvalidArgument,
            "The object lock mode is missing or invalid."
        );

        result.RetentionMode = mode;
        result.RetainUntilMs = TryParseIsoTime(until) ?? 0;
        Require(
            result.RetainUntilMs > call.NowMs,
            InvalidArgument,
            "The retention date must be in the future, in ISO 8601."
        );
        call.MaxRetention.Require(result.RetainUntilMs, call.NowMs);
    }

    /// <summary>Applies the legal hold in the headers, if there is one, to a new object.</summary>
    private static void ApplyLegalHoldHeader(S3Call call, ObjectRecord result)
    {
        string? hold = call.Request["x-amz-object-lock-legal-hold"];
        if (hold is null)
        {
            return;
        }

        RequireObjectLock(call);
        Require(hold is "ON" or "OFF", InvalidArgument, "A legal hold is ON or OFF.");
        result.LegalHold = hold == "ON";
    }
}
