using Cairn.Buckets.Index;
using Cairn.S3.Config;

namespace Cairn.S3.Api;

/// <summary>The operations on the ACL, the tags and the object lock of an existing version.</summary>
internal static class AttributeApi
{
    private const int MaxDocumentBytes = 16 << 10;
    private const int MaxListedParts = 1000;

    public static async Task GetAclAsync(S3Call call)
    {
        ObjectRecord version = await GetAsync(call, "GetObjectAcl");
        string owner = call.Config.GetOwner(version);
        bool areAclsDisabled = call.Config.Ownership == BucketConfig.OwnerEnforced;
        IList<Pair> grants = areAclsDisabled ? AccessControlList.CreatePrivate(owner) : version.Grants;
        await WriteAclAsync(call, owner, grants);
    }

    public static async Task PutAclAsync(S3Call call)
    {
        ObjectRecord original = await call.GetObjectAsync("PutObjectAcl");
        string owner = original.Owner;
        List<Pair> grants = await ReadAclAsync(call, owner);
        await ModifyAsync(call, "PutObjectAcl", version =>
        {
            Require(version.Owner == owner, SlowDown, "The object was replaced during the request.");
            version.Grants.Clear();
            version.Grants.Add(grants);
        });
    }

    /// <summary>Responds with the ACL of an object or a bucket.</summary>
    public static async Task WriteAclAsync(S3Call call, string owner, IList<Pair> grants)
    {
        IEnumerable<string> grantees = grants
            .Where(static grant => !grant.IsGroup())
            .Select(static grant => grant.Name);
        Func<string, XElement[]> describe = await S3Users.DescribeAsync(call, [owner, .. grantees]);
        await call.Response.WriteAsync(AccessControlList.ToXml(owner, grants, describe));
    }

    /// <summary>Reads the new ACL of an object or a bucket from the headers or from the body.</summary>
    public static async Task<List<Pair>> ReadAclAsync(S3Call call, string owner)
    {
        Require(
            call.Config.Ownership != BucketConfig.OwnerEnforced,
            AccessControlListNotSupported,
            "The bucket does not allow ACLs."
        );

        List<Pair>? grants = AccessControlList.FromHeaders(call.Request, owner, call.Config.Record.Owner);
        byte[] document = await call.Body.ReadDocumentAsync();
        bool isInHeaders = grants is not null;
        bool isInBody = document.Length > 0;
        Require(isInHeaders != isInBody, MalformedACLError, "The ACL must be either in the headers or in the body.");

        grants ??= AccessControlList.FromXml(ParseXml(document, "AccessControlPolicy"), owner);
        return await S3Users.ResolveGrantsAsync(call, grants);
    }

    public static async Task GetTagsAsync(S3Call call)
    {
        ObjectRecord version = await GetAsync(call, "GetObjectTagging");
        await call.Response.WriteAsync(TagSet.ToXml(version.Tags));
    }

    public static async Task PutTagsAsync(S3Call call)
    {
        XElement xml = await call.Body.ReadXmlAsync("Tagging", MaxDocumentBytes);
        call.PolicyContext.NewTags = TagSet.FromXml(xml, TagSet.MaxForObject);
        await SetTagsAsync(call, "PutObjectTagging");
    }

    public static Task DeleteTagsAsync(S3Call call) => SetTagsAsync(call, "DeleteObjectTagging");

    public static async Task GetRetentionAsync(S3Call call)
    {
        ObjectRecord version = await GetAsync(call, "GetObjectRetention");
        ObjectAttributes.RequireObjectLock(call);
        Require(version.RetentionMode != "", NoSuchObjectLockConfiguration, "The object has no retention.");

        XElement mode = Element("Mode", version.RetentionMode);
        XElement until = Element("RetainUntilDate", FormatIsoTime(version.RetainUntilMs));
        await call.Response.WriteAsync(Element("Retention", mode, until));
    }

    /// <summary>Serves PutObjectRetention, which sets, changes or removes the retention of a version.</summary>
    public static async Task PutRetentionAsync(S3Call call)
    {
        ObjectAttributes.RequireObjectLock(call);
        XElement xml = await call.Body.ReadXmlAsync("Retention", MaxDocumentBytes);
        xml.Allow("Mode", "RetainUntilDate");

        (string mode, long untilMs) = ParseRetention(call, xml);

        // The change is authorized when it is applied, and the conditions of a policy can test the new values.
        call.PolicyContext.Values["s3:object-lock-mode"] = mode;
        call.PolicyContext.Values["s3:object-lock-retain-until-date"] = FormatIsoTime(untilMs);
        await ModifyAsync(call, "PutObjectRetention", version => SetRetention(call, version, mode, untilMs));
    }

    public static async Task GetLegalHoldAsync(S3Call call)
    {
        ObjectRecord version = await GetAsync(call, "GetObjectLegalHold");
        ObjectAttributes.RequireObjectLock(call);
        Require(version.HasLegalHold, NoSuchObjectLockConfiguration, "The object has never had a legal hold.");
        await call.Response.WriteAsync(Element("LegalHold", Element("Status", version.LegalHold ? "ON" : "OFF")));
    }

    public static async Task PutLegalHoldAsync(S3Call call)
    {
        ObjectAttributes.RequireObjectLock(call);
        XElement xml = await call.Body.ReadXmlAsync("LegalHold", MaxDocumentBytes);
        string status = xml.Allow("Status").GetChoice("Status", "ON", "OFF");
        bool isOn = status == "ON";

        call.PolicyContext.Values["s3:object-lock-legal-hold"] = status;
        await ModifyAsync(call, "PutObjectLegalHold", version => version.LegalHold = isOn);
    }

    /// <summary>Serves GetObjectAttributes, which returns the attributes that x-amz-object-attributes lists.</summary>
    public static async Task GetAttributesAsync(S3Call call)
    {
        // GetAsync requires permission to read the object. The GetObjectAttributes action needs no permission of its
        // own, but a policy can still deny it.
        ObjectRecord version = await GetAsync(call, "GetObject");
        string action = call.VersionId is null ? "GetObjectAttributes" : "GetObjectVersionAttributes";
        S3Authorizer.RequireNotDenied(call, action, version);

        // This call only verifies that the caller has the right encryption key, if the object needs one.
        await ObjectEncryption.GetKeyAsync(call, version.Encryption);
        Preconditions.Parse(call.Request).CheckExisting(version);

        // An attribute that the object does not have is null, which adds nothing to the result.
        string requested = call.Request["x-amz-object-attributes"] ?? "";
        XElement result = Element("GetObjectAttributesResponse");
        foreach (string name in requested.Split(',', StringSplitOptions.TrimEntries).Distinct())
        {
            XElement? attribute = await DescribeAttributeAsync(call, version, name);
            result.Add(attribute);
        }

        call.Response.SetHeader("last-modified", FormatHttpTime(version.ModifiedMs));
        await call.Response.WriteAsync(result);
    }

    /// <summary>Describes one of the attributes that GetObjectAttributes can return.</summary>
    /// <returns>Null if the object does not have the attribute.</returns>
    private static async Task<XElement?> DescribeAttributeAsync(S3Call call, ObjectRecord version, string name)
    {
        return name switch
        {
            "ETag" => Element(name, version.Etag),
            "Checksum" => version.Checksum is null ? null : Element(name, ObjectAttributes.DescribeChecksum(version)),
            "ObjectParts" => await DescribePartsAsync(call, version),
            "StorageClass" => Element(name, ObjectAttributes.StorageClass),
            "ObjectSize" => Element(name, version.Size),
            _ => throw new S3Exception(
                InvalidArgument,
                "x-amz-object-attributes is missing, or names an unknown attribute."
            ),
        };
    }

    /// <summary>Parses the mode and the end of a retention.</summary>
    /// <returns>An empty mode and the time 0 for an empty document, which removes the retention.</returns>
    private static (string Mode, long UntilMs) ParseRetention(S3Call call, XElement xml)
    {
        if (!xml.HasElements)
        {
            return ("", 0);
        }

        string mode = xml.GetChoice("Mode", VersionRules.Governance, VersionRules.Compliance);
        long untilMs = TryParseIsoTime(xml.Get("RetainUntilDate").Value) ?? 0;
        Require(untilMs > call.NowMs, InvalidArgument, "The retention date must be in the future, in ISO 8601.");
        call.MaxRetention.Require(untilMs, call.NowMs);
        return (mode, untilMs);
    }

    /// <summary>Changes the retention of a version, unless that would weaken a retention that still applies.</summary>
    private static void SetRetention(S3Call call, ObjectRecord version, string mode, long untilMs)
    {
        bool isExtension = mode == version.RetentionMode && untilMs >= version.RetainUntilMs;
        if (!isExtension)
        {
            bool isRetained = version.IsRetained(call.NowMs, S3Authorizer.BypassesGovernance(call, call.Key));
            Require(!isRetained, AccessDenied, "The retention of this version can only be extended.");
        }

        version.RetentionMode = mode;
        version.RetainUntilMs = untilMs;
    }

    /// <summary>Describes the page of an object's parts that the headers of GetObjectAttributes select.</summary>
    /// <returns>Null if the object was not uploaded in parts.</returns>
    private static async Task<XElement?> DescribePartsAsync(S3Call call, ObjectRecord version)
    {
        if (version.Parts == 0)
        {
            return null;
        }

        string? marker = call.Request["x-amz-part-number-marker"];
        long afterPartNumber = S3Request.ParseCount("x-amz-part-number-marker", marker) ?? 0;
        long? requestedMax = S3Request.ParseCount("x-amz-max-parts", call.Request["x-amz-max-parts"]);
        int pageSize = (int)Math.Min(requestedMax ?? MaxListedParts, MaxListedParts);

        IReadOnlyList<Blob> parts = await call.Bucket.GetBlobsAsync(version.Content, call.Token);
        Blob[] remaining = [.. parts.Where(part => part.PartNumber > afterPartNumber)];
        Blob[] page = [.. remaining.Take(pageSize)];
        return Element(
            "ObjectParts",
            Element("PartsCount", version.Parts),
            Element("PartNumberMarker", afterPartNumber),
            Element("MaxParts", pageSize),
            Optional("NextPartNumberMarker", page.LastOrDefault()?.PartNumber),
            Element("IsTruncated", remaining.Length > pageSize),
            page.Select(part => DescribePart(version, part))
        );
    }

    private static XElement DescribePart(ObjectRecord version, Blob part)
    {
        XElement result = Element("Part", Element("PartNumber", part.PartNumber), Element("Size", part.Size));
        if (version.Checksum is not null)
        {
            result.Add(Element($"Checksum{version.Checksum.Algorithm}", part.Checksum.ToBase64()));
        }

        return result;
    }

    /// <summary>
    /// Authorizes an action on the version that the request names, and reports its ID in the response.
    /// </summary>
    private static async Task<ObjectRecord> GetAsync(S3Call call, string action)
    {
        ObjectRecord version = await call.GetObjectAsync(action);
        call.Response.SetVersion(version);
        return version;
    }

    private static Task SetTagsAsync(S3Call call, string action)
    {
        return ModifyAsync(call, action, version =>
        {
            version.Tags.Clear();
            version.Tags.Add(call.PolicyContext.NewTags);
        });
    }

    /// <summary>Authorizes a change against the very version that it is applied to.</summary>
    private static async Task ModifyAsync(S3Call call, string action, Action<ObjectRecord> change)
    {
        ObjectRecord modified = await call.Bucket.ModifyAsync(call.Key, call.VersionId, AuthorizeAndChange, call.Token);
        call.Response.SetVersion(modified);

        void AuthorizeAndChange(ObjectRecord? found)
        {
            ObjectRecord version = S3Authorizer.AuthorizeObject(
                call,
                call.Config,
                call.Key,
                call.VersionId,
                found,
                action
            );
            change(version);
        }
    }
}
