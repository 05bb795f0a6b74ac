using System.Net;
using System.Text;
using Cairn.S3.Config;

namespace Cairn.S3.Api;

/// <summary>The operations on buckets and their configuration.</summary>
internal static class BucketApi
{
    private const string Location = "location";

    public static async Task CreateAsync(S3Call call)
    {
        (S3Request request, string name) = (call.Request, call.Request.Bucket);
        Require(call.User is not null, AccessDenied, "An anonymous request cannot create a bucket.");
        Require(
            name.Length is >= 3 and <= 63
                && !(name.Count('.') == 3 && IPAddress.TryParse(name, out _))
                && name.Split('.').All(static label => label is [not '-', ..] and [.., not '-'])
                && name.All(static c => char.IsAsciiLetterLower(c) || char.IsAsciiDigit(c) || c is '-' or '.'),
            InvalidBucketName,
            "A bucket name is 3 to 63 lowercase letters, digits, hyphens and dots, and is a valid host name."
        );
        BucketRecord bucket = new() { Name = name, Owner = call.User };
        bucket.Grants.Add(
            await call.ResolveGrantsAsync(
                AccessControlList.FromHeaders(request, call.User, call.User)
                    ?? AccessControlList.CreatePrivate(call.User)
            )
        );
        if (
            await call.ReadDocumentAsync() is [_, ..] document
            && ParseXml(document, "CreateBucketConfiguration")
                .Allow("LocationConstraint")
                .FindText("LocationConstraint")
                is [_, ..] location
        )
        {
            Require(location.Length <= 64, IllegalLocationConstraintException, "The location constraint is too long.");
            bucket.Documents[Location] = location;
        }

        if (request["x-amz-object-ownership"] is { } ownership)
        {
            SetDocument(
                bucket,
                "ownershipControls",
                Element("OwnershipControls", Element("Rule", Element("ObjectOwnership", ownership)))
            );
        }

        if (ObjectAttributes.ParseFlag(request, "x-amz-bucket-object-lock-enabled"))
        {
            bucket.Versioning = Versioning.Enabled;
            SetDocument(
                bucket,
                "object-lock",
                Element("ObjectLockConfiguration", Element("ObjectLockEnabled", "Enabled"))
            );
        }

        try
        {
            await call.Gateway.Store.CreateAsync(new BucketConfig(bucket).Record, call.Token);
        }
        catch (S3Exception e) when (e.Error == BucketAlreadyOwnedByYou)
        {
            // As in us-east-1, repeating the request succeeds, but only if the bucket is what was asked for.
            BucketRecord? old = await (await call.Gateway.Store.Catalog.GetViewAsync()).FindBucketAsync(
                name,
                call.Token
            );
            Require(old is not null, SlowDown, "The bucket was being deleted. Send the request again.");
            Require(
                old.Grants.Equals(bucket.Grants),
                BucketAlreadyExists,
                "The bucket already exists with another ACL."
            );
            Require(
                bucket.Documents.All(old.Documents.Contains),
                e.Error,
                "The bucket already exists with another configuration."
            );
        }

        call.SetHeader("location", $"/{name}");
    }

    public static Task HeadAsync(S3Call call)
    {
        call.Authorize("ListBucket", AccessControlList.Read);
        call.SetHeader(
            "x-amz-bucket-region",
            Uri.EscapeDataString(call.Config.Record.Documents.GetValueOrDefault(Location, "us-east-1"))
        );
        return Task.CompletedTask;
    }

    public static async Task DeleteAsync(S3Call call)
    {
        call.Authorize("DeleteBucket");
        await call.Bucket.RemoveAsync();
    }

    public static Task GetLocationAsync(S3Call call)
    {
        call.Authorize("GetBucketLocation");
        return call.WriteAsync(Element("LocationConstraint", call.Config.Record.Documents.GetValueOrDefault(Location)));
    }

    public static Task GetPolicyStatusAsync(S3Call call)
    {
        call.Authorize("GetBucketPolicyStatus");
        bool isPublic =
            call.Config.Policy?.IsPublic == true || call.Config.Record.Grants.Any(AccessControlList.IsPublic);
        return call.WriteAsync(Element("PolicyStatus", Element("IsPublic", isPublic)));
    }

    public static Task GetAclAsync(S3Call call)
    {
        call.Authorize("GetBucketAcl", AccessControlList.ReadAcl);
        return AttributeApi.WriteAclAsync(call, call.Config.Record.Owner, call.Config.Record.Grants);
    }

    public static async Task PutAclAsync(S3Call call)
    {
        call.Authorize("PutBucketAcl", AccessControlList.WriteAcl);
        List<Pair> grants = await AttributeApi.ReadAclAsync(call, call.Config.Record.Owner);
        await UpdateAsync(call, bucket =>
        {
            bucket.Grants.Clear();
            bucket.Grants.Add(grants);
        });
    }

    public static Task GetVersioningAsync(S3Call call)
    {
        call.Authorize("GetBucketVersioning");
        Versioning state = call.Config.Record.Versioning;
        return call.WriteAsync(
            Element("VersioningConfiguration", state == Versioning.Unversioned ? null : Element("Status", $"{state}"))
        );
    }

    public static async Task PutVersioningAsync(S3Call call)
    {
        call.Authorize("PutBucketVersioning");
        XElement xml = (await call.ReadXmlAsync("VersioningConfiguration")).Allow("Status", "MfaDelete");
        Require(
            xml.FindChoice("MfaDelete", "Enabled", "Disabled") != "Enabled",
            NotImplemented,
            "MFA delete is not implemented."
        );
        Versioning state = Enum.Parse<Versioning>(xml.GetChoice("Status", "Enabled", "Suspended"));
        await UpdateAsync(call, bucket => bucket.Versioning = state);
    }

    public static Task GetDocumentAsync(S3Call call, string name)
    {
        DocumentKind kind = BucketConfig.Kinds[name];
        call.Authorize($"Get{kind.Action}");
        Require(
            call.Config.Record.Documents.TryGetValue(name, out string? text),
            kind.NotFound,
            $"The bucket has no {name} configuration."
        );
        call.SetHeader(
            "x-amz-transition-default-minimum-object-size",
            name == "lifecycle" ? "all_storage_classes_128K" : null
        );
        return call.WriteAsync(
            Encoding.UTF8.GetBytes(text),
            kind.Root is null ? "application/json" : "application/xml",
            kind.Root is null ? "" : Declaration
        );
    }

    public static async Task PutDocumentAsync(S3Call call, string name)
    {
        DocumentKind kind = BucketConfig.Kinds[name];
        call.Authorize($"Put{kind.Action}");
        byte[] document = await call.ReadDocumentAsync();
        XElement? xml = kind.Root is null ? null : ParseXml(document, kind.Root);
        foreach (
            XElement rule in name == "lifecycle"
                ? xml!.Elements().Where(static rule => rule.FindText("ID") is null or "")
                : []
        )
        {
            rule.SetElementValue("ID", Guid.NewGuid());
        }

        if (name == "policy")
        {
            new BucketPolicy(Encoding.UTF8.GetString(document)).RequireApplicableConditions();
        }

        // Otherwise the first upload would be the one to find out that the key cannot be stored.
        await (
            name == "encryption" ? call.Gateway.MasterKeys.GetCurrentAsync(call.View, call.Token) : Task.CompletedTask
        );
        await UpdateAsync(call, bucket =>
        {
            bucket.Documents[name] = Encoding.UTF8.GetString(xml is null ? document : FormatXml(xml));
            Require(
                name != "policy" || new BucketConfig(bucket) is not { BlocksPublicPolicy: true, Policy.IsPublic: true },
                AccessDenied,
                "The bucket blocks public policies."
            );
        });
        call.Http.Response.StatusCode = name is "policy" or "tagging" ? 204 : 200;
    }

    public static Task DeleteDocumentAsync(S3Call call, string name)
    {
        call.Authorize($"{(name == "policy" ? "Delete" : "Put")}{BucketConfig.Kinds[name].Action}");
        return UpdateAsync(call, bucket => bucket.Documents.Remove(name));
    }

    public static Task PreflightAsync(S3Call call)
    {
        Require(
            call.Request["origin"] is not null && call.Request["access-control-request-method"] is not null,
            BadRequest,
            "A preflight request needs the headers Origin and Access-Control-Request-Method."
        );
        Require(ApplyCors(call), AccessForbidden, "No CORS rule allows this request.");
        return Task.CompletedTask;
    }

    /// <summary>Adds the headers of the first CORS rule that matches, and returns whether there is one.</summary>
    public static bool ApplyCors(S3Call call)
    {
        string? origin = call.Request["origin"],
            asked = call.Request["access-control-request-headers"];
        string[] headers = (asked ?? "").Split(
            ',',
            StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries
        );
        string method = call.Request["access-control-request-method"] ?? call.Request.Method;
        CorsRule[] rules = call.Config?.Cors ?? [];
        call.SetHeader(
            "vary",
            rules.Length == 0 ? null : "Origin, Access-Control-Request-Headers, Access-Control-Request-Method"
        );
        if (
            origin is null
            || origin.Length > 512
            || headers.Length > 64
            || !IsValidHeaderValue(origin + asked)
            || Array.Find(rules, rule => rule.Matches(origin, method, headers)) is not { } match
        )
        {
            return false;
        }

        bool isAny = match.Origins.Contains("*");
        call.SetHeader("access-control-allow-origin", isAny ? "*" : origin);
        call.SetHeader("access-control-allow-credentials", isAny ? null : "true");
        call.SetHeader("access-control-allow-methods", string.Join(", ", match.Methods));
        call.SetHeader("access-control-allow-headers", asked);
        call.SetHeader(
            "access-control-expose-headers",
            match.Exposed.Length == 0 ? null : string.Join(", ", match.Exposed)
        );
        call.SetHeader("access-control-max-age", match.MaxAgeSeconds);
        return true;
    }

    private static void SetDocument(BucketRecord bucket, string name, XElement xml) =>
        bucket.Documents[name] = Encoding.UTF8.GetString(FormatXml(xml));

    /// <summary>Changes the bucket if the result is valid as a whole.</summary>
    private static Task UpdateAsync(S3Call call, Action<BucketRecord> change) =>
        call.Gateway.Store.Catalog.UpdateBucketAsync(
            call.Config.Record,
            bucket =>
            {
                change(bucket);
                _ = new BucketConfig(bucket);
            },
            call.Token
        );
}
