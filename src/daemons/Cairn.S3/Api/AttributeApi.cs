using Cairn.Buckets.Index;
using Cairn.S3.Config;

namespace Cairn.S3.Api;

/// <summary>The operations on the ACL, the tags and the object lock of an existing version.</summary>
internal static class AttributeApi
{
    public static async Task GetAclAsync(S3Call call)
    {
        ObjectRecord version = await GetAsync(call, "GetObjectAcl", AccessControlList.ReadAcl);
        string owner = call.Config.GetOwner(version);
        await WriteAclAsync(
            call,
            owner,
            call.Config.Ownership == BucketConfig.OwnerEnforced
                ? AccessControlList.CreatePrivate(owner)
                : version.Grants
        );
    }

    public static async Task PutAclAsync(S3Call call)
    {
        string owner = (await call.GetObjectAsync("PutObjectAcl", AccessControlList.WriteAcl)).Owner;
        List<Pair> grants = await ReadAclAsync(call, owner);
        await ModifyAsync(call, "PutObjectAcl", AccessControlList.WriteAcl, version =>
        {
            Require(version.Owner == owner, SlowDown, "The object was replaced during the request.");
            version.Grants.Clear();
            version.Grants.Add(grants);
        });
    }

    public static async Task WriteAclAsync(S3Call call, string owner, IList<Pair> grants) =>
        await call.WriteAsync(
            AccessControlList.ToXml(
                owner,
                grants,
                await call.DescribeUsersAsync([
                    owner,
                    .. grants.Where(static grant => !grant.IsGroup()).Select(static grant => grant.Name),
                ])
            )
        );

    public static async Task<List<Pair>> ReadAclAsync(S3Call call, string owner)
    {
        Require(
            call.Config.Ownership != BucketConfig.OwnerEnforced,
            AccessControlListNotSupported,
            "The bucket does not allow ACLs."
        );
        List<Pair>? grants = AccessControlList.FromHeaders(call.Request, owner, call.Config.Record.Owner);
        byte[] document = await call.ReadDocumentAsync();
        Require(
            grants is null == document.Length > 0,
            MalformedACLError,
            "The ACL must be either in the headers or in the body."
        );
        return await call.ResolveGrantsAsync(
            grants ?? AccessControlList.FromXml(ParseXml(document, "AccessControlPolicy"), owner)
        );
    }

    public static async Task GetTagsAsync(S3Call call) =>
        await call.WriteAsync(TagSet.ToXml((await GetAsync(call, "GetObjectTagging")).Tags));

    public static async Task PutTagsAsync(S3Call call)
    {
        call.NewTags = TagSet.FromXml(await call.ReadXmlAsync("Tagging", 16 << 10), TagSet.MaxForObject);
        await SetTagsAsync(call, "PutObjectTagging");
    }

    public static Task DeleteTagsAsync(S3Call call) => SetTagsAsync(call, "DeleteObjectTagging");

    public static async Task GetRetentionAsync(S3Call call)
    {
        ObjectRecord version = await GetAsync(call, "GetObjectRetention");
        ObjectAttributes.RequireObjectLock(call);
        Require(version.RetentionMode != "", NoSuchObjectLockConfiguration, "The object has no retention.");
        await call.WriteAsync(
            Element(
                "Retention",
                Element("Mode", version.RetentionMode),
                Element("RetainUntilDate", FormatIsoTime(version.RetainUntilMs))
            )
        );
    }

    public static async Task PutRetentionAsync(S3Call call)
    {
        ObjectAttributes.RequireObjectLock(call);
        XElement xml = (await call.ReadXmlAsync("Retention", 16 << 10)).Allow("Mode", "RetainUntilDate");
        string mode = xml.HasElements ? xml.GetChoice("Mode", VersionRules.Governance, VersionRules.Compliance) : "";
        long until = mode == "" ? 0 : TryParseIsoTime(xml.Get("RetainUntilDate").Value) ?? 0;
        Require(
            mode == "" || until > call.NowMs,
            InvalidArgument,
            "The retention date must be in the future, in ISO 8601."
        );
        (call.PolicyValues["s3:object-lock-mode"], call.PolicyValues["s3:object-lock-retain-until-date"]) = (
            mode,
            FormatIsoTime(until)
        );
        await ModifyAsync(call, "PutObjectRetention", null, version =>
        {
            Require(
                (mode == version.RetentionMode && until >= version.RetainUntilMs)
                    || !version.IsRetained(call.NowMs, ObjectApi.BypassesGovernance(call, call.Key)),
                AccessDenied,
                "The retention of this version can only be extended."
            );
            (version.RetentionMode, version.RetainUntilMs) = (mode, until);
        });
    }

    public static async Task GetLegalHoldAsync(S3Call call)
    {
        ObjectRecord version = await GetAsync(call, "GetObjectLegalHold");
        ObjectAttributes.RequireObjectLock(call);
        Require(version.HasLegalHold, NoSuchObjectLockConfiguration, "The object has never had a legal hold.");
        await call.WriteAsync(Element("LegalHold", Element("Status", version.LegalHold ? "ON" : "OFF")));
    }

    public static async Task PutLegalHoldAsync(S3Call call)
    {
        ObjectAttributes.RequireObjectLock(call);
        string status = (await call.ReadXmlAsync("LegalHold", 16 << 10))
            .Allow("Status")
            .GetChoice("Status", "ON", "OFF");
        call.PolicyValues["s3:object-lock-legal-hold"] = status;
        await ModifyAsync(call, "PutObjectLegalHold", null, version => version.LegalHold = status == "ON");
    }

    public static async Task GetAttributesAsync(S3Call call)
    {
        ObjectRecord version = await GetAsync(call, "GetObject", AccessControlList.Read);
        string action = call.VersionId is null ? "GetObjectAttributes" : "GetObjectVersionAttributes";
        Require(call.IsNotDenied(action), AccessDenied, $"Access denied: s3:{action} is not allowed.");
        await ObjectEncryption.GetKeyAsync(call, version.Encryption);
        Preconditions.Parse(call.Request).CheckExisting(version);
        XElement result = Element("GetObjectAttributesResponse");
        foreach (
            string name in (call.Request["x-amz-object-attributes"] ?? "")
                .Split(',', StringSplitOptions.TrimEntries)
                .Distinct()
        )
        {
            result.Add(
                name switch
                {
                    "ETag" => Element(name, version.Etag),
                    "Checksum" => version.Checksum is null
                        ? null
                        : Element(name, ObjectAttributes.DescribeChecksum(version)),
                    "ObjectParts" => version.Parts == 0 ? null : await DescribePartsAsync(call, version),
                    "StorageClass" => Element(name, ObjectAttributes.StorageClass),
                    "ObjectSize" => Element(name, version.Size),
                    _ => throw new S3Exception(
                        InvalidArgument,
                        "x-amz-object-attributes is missing, or names an unknown attribute."
                    ),
                }
            );
        }

        call.SetHeader("last-modified", FormatHttpTime(version.ModifiedMs));
        await call.WriteAsync(result);
    }

    private static async Task<XElement> DescribePartsAsync(S3Call call, ObjectRecord version)
    {
        long after = S3Request.ParseCount("x-amz-part-number-marker", call.Request["x-amz-part-number-marker"]) ?? 0;
        int max = (int)Math.Min(S3Request.ParseCount("x-amz-max-parts", call.Request["x-amz-max-parts"]) ?? 1000, 1000);
        Blob[] rest =
        [
            .. (await call.Bucket.GetBlobsAsync(version.Content, call.Token)).Where(part => part.PartNumber > after),
        ];
        return Element(
            "ObjectParts",
            Element("PartsCount", version.Parts),
            Element("PartNumberMarker", after),
            Element("MaxParts", max),
            Optional("NextPartNumberMarker", rest.Take(max).LastOrDefault()?.PartNumber),
            Element("IsTruncated", rest.Length > max),
            rest.Take(max)
                .Select(part =>
                    Element(
                        "Part",
                        Element("PartNumber", part.PartNumber),
                        Element("Size", part.Size),
                        version.Checksum is null
                            ? null
                            : Element($"Checksum{version.Checksum.Algorithm}", part.Checksum.ToBase64())
                    )
                )
        );
    }

    private static async Task<ObjectRecord> GetAsync(S3Call call, string action, string? permission = null)
    {
        ObjectRecord version = await call.GetObjectAsync(action, permission);
        call.SetVersion(version);
        return version;
    }

    private static Task SetTagsAsync(S3Call call, string action) => ModifyAsync(call, action, null, version =>
        {
            version.Tags.Clear();
            version.Tags.Add(call.NewTags);
        });

    /// <summary>Authorizes a change against the very version that it is applied to.</summary>
    private static async Task ModifyAsync(
        S3Call call,
        string action,
        string? permission,
        Action<ObjectRecord> change
    ) =>
        call.SetVersion(
            await call.Bucket.ModifyAsync(
                call.Key,
                call.VersionId,
                version => change(call.Authorize(call.Config, call.Key, call.VersionId, version, action, permission)),
                call.Token
            )
        );
}
