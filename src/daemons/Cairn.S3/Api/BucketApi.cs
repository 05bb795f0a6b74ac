using System.Text;
using Cairn.Buckets.Catalog;
using Cairn.Common;
using Cairn.S3.Config;
using Cairn.S3.Hosting;
using Microsoft.AspNetCore.Http;

namespace Cairn.S3.Api;

/// <summary>The operations on buckets and their configuration.</summary>
internal static class BucketApi
{
    /// <summary>The name under which the location constraint is stored among the documents of a bucket.</summary>
    private const string Location = "location";

    private const int MaxLocationLength = 64;
    private const int MaxOriginLength = 512;
    private const int MaxCorsHeaders = 64;

    /// <summary>Serves CreateBucket. The caller's user becomes the owner.</summary>
    public static async Task CreateAsync(S3Call call)
    {
        string? owner = call.Caller.BucketOwner;
        Require(owner is not null, AccessDenied, "Only a user, or a role that has an owner, can create a bucket.");
        string name = call.Request.Bucket;
        BucketNames.Validate(name);

        // Clients repeat the creation of their bucket, which may predate the reservation of its name.
        bool isReserved =
            HealthProbes.IsReservedName(name) && await call.View.FindBucketAsync(name, call.Token) is null;
        Require(!isReserved, InvalidBucketName, "This name is reserved for health checks.");

        List<Pair>? requestedAcl = AccessControlList.FromHeaders(call.Request, owner, bucketOwner: owner);
        CreationOptions options = GetOptions(call.Request) | AccessControlList.Classify(requestedAcl, owner);
        S3Authorizer.AuthorizeCreation(call, config: null, "CreateBucket", options);

        List<Pair> grants = await S3Users.ResolveGrantsAsync(
            call,
            requestedAcl ?? AccessControlList.CreatePrivate(owner)
        );
        BucketRecord requested = new() { Name = name, Owner = owner };
        requested.Grants.Add(grants);

        byte[] document = await call.Body.ReadDocumentAsync();
        ApplyLocation(requested, document);
        ApplyCreationHeaders(requested, call.Request);

        BucketRecord bucket = requested.Clone();
        if (!options.HasFlag(CreationOptions.Ownership) && !call.Gateway.HasLegacyDefaults)
        {
            BucketDefaults.DisableAcls(bucket);
        }

        BucketConfig.RequireValidChange(before: null, bucket);

        try
        {
            await call.CallerStore.CreateAsync(bucket, call.Token);
        }
        catch (S3Exception e) when (e.Error == BucketAlreadyOwnedByYou)
        {
            // As in us-east-1, repeating the request succeeds, but only if the bucket is what was asked for.
            await RequireExistingMatchesAsync(call, requested);
        }

        call.Response.SetHeader("location", $"/{name}");
    }

    public static Task HeadAsync(S3Call call)
    {
        S3Authorizer.Authorize(call, "ListBucket");
        string region = call.Config.Record.Documents.GetValueOrDefault(Location, "us-east-1");
        call.Response.SetHeader("x-amz-bucket-region", Uri.EscapeDataString(region));
        return Task.CompletedTask;
    }

    public static async Task DeleteAsync(S3Call call)
    {
        S3Authorizer.Authorize(call, "DeleteBucket");
        await call.Bucket.RemoveAsync(call.ListCommitConditions());
    }

    public static Task GetLocationAsync(S3Call call)
    {
        S3Authorizer.Authorize(call, "GetBucketLocation");
        string? location = call.Config.Record.Documents.GetValueOrDefault(Location);
        return call.Response.WriteAsync(Element("LocationConstraint", location));
    }

    public static Task GetPolicyStatusAsync(S3Call call)
    {
        S3Authorizer.Authorize(call, "GetBucketPolicyStatus");
        bool isPublic =
            call.Config.Policy?.IsPublic == true || call.Config.Record.Grants.Any(AccessControlList.IsPublic);
        return call.Response.WriteAsync(Element("PolicyStatus", Element("IsPublic", isPublic)));
    }

    public static Task GetAclAsync(S3Call call)
    {
        S3Authorizer.Authorize(call, "GetBucketAcl");
        return AttributeApi.WriteAclAsync(call, call.Config.Record.Owner, call.Config.Record.Grants);
    }

    public static async Task PutAclAsync(S3Call call)
    {
        S3Authorizer.Authorize(call, "PutBucketAcl");
        List<Pair> grants = await AttributeApi.ReadAclAsync(call, call.Config.Record.Owner);
        await UpdateAsync(call, bucket =>
        {
            // Public ACLs may have been blocked since the request began.
            S3Authorizer.RequireAclNotBlocked(new BucketConfig(bucket), grants);
            bucket.Grants.Clear();
            bucket.Grants.Add(grants);
        });
    }

    public static Task GetVersioningAsync(S3Call call)
    {
        S3Authorizer.Authorize(call, "GetBucketVersioning");
        Versioning state = call.Config.Record.Versioning;
        XElement? status = state == Versioning.Unversioned ? null : Element("Status", $"{state}");
        return call.Response.WriteAsync(Element("VersioningConfiguration", status));
    }

    public static async Task PutVersioningAsync(S3Call call)
    {
        S3Authorizer.Authorize(call, "PutBucketVersioning");
        XElement xml = await call.Body.ReadXmlAsync("VersioningConfiguration");
        xml.Allow("Status", "MfaDelete");
        string? mfaDelete = xml.FindChoice("MfaDelete", "Enabled", "Disabled");
        Require(mfaDelete != "Enabled", NotImplemented, "MFA delete is not implemented.");

        Versioning state = Enum.Parse<Versioning>(xml.GetChoice("Status", "Enabled", "Suspended"));
        await UpdateAsync(call, bucket => bucket.Versioning = state);
    }

    /// <summary>Responds with a configuration document of the bucket, such as its policy, as it is stored.</summary>
    public static Task GetDocumentAsync(S3Call call, string name)
    {
        DocumentKind kind = BucketConfig.Kinds[name];
        S3Authorizer.Authorize(call, $"Get{kind.Action}");
        Require(
            call.Config.Record.Documents.TryGetValue(name, out string? text),
            kind.NotFound,
            $"The bucket has no {name} configuration."
        );

        if (name == "lifecycle")
        {
            call.Response.SetHeader("x-amz-transition-default-minimum-object-size", "all_storage_classes_128K");
        }

        byte[] document = Encoding.UTF8.GetBytes(text);
        bool isJson = kind.Root is null;
        if (isJson)
        {
            return call.Response.WriteAsync(document, "application/json");
        }

        return call.Response.WriteAsync(document, "application/xml", prolog: Declaration);
    }

    /// <summary>
    /// Validates and stores a configuration document of the bucket, such as its policy or its CORS rules.
    /// </summary>
    public static async Task PutDocumentAsync(S3Call call, string name)
    {
        DocumentKind kind = BucketConfig.Kinds[name];
        S3Authorizer.Authorize(call, $"Put{kind.Action}");
        byte[] document = await call.Body.ReadDocumentAsync();

        // The policy is JSON, so it has no root element and is stored as it was sent. All other documents are XML.
        XElement? xml = kind.Root is null ? null : ParseXml(document, kind.Root);

        await PrepareDocumentAsync(call, name, document, xml);

        await UpdateAsync(call, bucket =>
        {
            byte[] stored = xml is null ? document : FormatXml(xml);
            SetDocument(bucket, name, stored);
        });

        bool hasNoContent = name is "policy" or "tagging";
        call.Http.Response.StatusCode = hasNoContent ? StatusCodes.Status204NoContent : StatusCodes.Status200OK;
    }

    public static Task DeleteDocumentAsync(S3Call call, string name)
    {
        // Only the policy has an action for its deletion. The other documents are deleted with their Put action.
        string verb = name == "policy" ? "Delete" : "Put";
        S3Authorizer.Authorize(call, $"{verb}{BucketConfig.Kinds[name].Action}");
        return UpdateAsync(call, bucket => bucket.Documents.Remove(name));
    }

    public static Task PreflightAsync(S3Call call)
    {
        Require(
            call.Request["origin"] is not null && call.Request["access-control-request-method"] is not null,
            BadRequest,
            "A preflight request needs the headers Origin and Access-Control-Request-Method."
        );

        bool hasRule = ApplyCors(call);
        Require(hasRule, AccessForbidden, "No CORS rule allows this request.");
        return Task.CompletedTask;
    }

    /// <summary>Adds the headers of the first CORS rule that matches, and returns whether there is one.</summary>
    public static bool ApplyCors(S3Call call)
    {
        // There is no configuration if the request creates a bucket or lists the buckets.
        CorsRule[] rules = call.Config?.Cors ?? [];
        if (rules.Length == 0)
        {
            return false;
        }

        call.Response.SetHeader("vary", "Origin, Access-Control-Request-Headers, Access-Control-Request-Method");
        CorsRule? rule = FindCorsRule(rules, call.Request);
        if (rule is null)
        {
            return false;
        }

        SetCorsHeaders(call, rule);
        return true;
    }

    /// <summary>Does what certain kinds of documents need before they are stored.</summary>
    /// <param name="xml">The parsed document, which may be modified. It is null for a policy, which is JSON.</param>
    private static async Task PrepareDocumentAsync(S3Call call, string name, byte[] document, XElement? xml)
    {
        switch (name)
        {
            case "lifecycle":
                Invariant.Require(xml is not null, "a lifecycle configuration is XML");
                AssignMissingRuleIds(xml);
                break;

            case "policy":
                await ValidatePolicyAsync(call, Encoding.UTF8.GetString(document));
                break;

            case "object-lock":
                Invariant.Require(xml is not null, "an object lock configuration is XML");
                RetentionLimit.From(await call.View.GetSettingsAsync(call.Token)).RequireDefault(xml);
                break;

            case "encryption":
                // The master key is created now. Otherwise the first upload would be the one to find out that it
                // cannot be stored.
                await call.Gateway.MasterKeys.GetCurrentAsync(call.View, call.Token);
                break;
        }
    }

    /// <summary>Refuses a policy with a statement that can never apply, such as one for an unknown user.</summary>
    private static async Task ValidatePolicyAsync(S3Call call, string json)
    {
        bool isLenient = call.Gateway.HasLegacyDefaults;
        string bucket = call.Config.Record.Name;
        Policy policy = isLenient
            ? Policy.ParseLeniently(json, PolicyKind.Bucket, bucket)
            : Policy.Parse(json, PolicyKind.Bucket, bucket);

        IEnumerable<string> principals = policy
            .ListPrincipals()
            .Where(principal => !principal.IsAllow || !isLenient)
            .Select(static principal => principal.Name);
        foreach (string name in principals.Distinct())
        {
            bool exists = await S3Users.ExistsAsync(call, name);
            Require(exists, MalformedPolicy, $"The principal {name} does not exist.");
        }
    }

    /// <summary>Returns what the headers of CreateBucket ask for besides an ACL.</summary>
    private static CreationOptions GetOptions(S3Request request)
    {
        CreationOptions options = CreationOptions.None;
        if (request["x-amz-object-ownership"] is not null)
        {
            options |= CreationOptions.Ownership;
        }

        if (ObjectAttributes.ParseFlag(request, "x-amz-bucket-object-lock-enabled"))
        {
            options |= CreationOptions.ObjectLock;
        }

        return options;
    }

    /// <summary>
    /// Puts a document into a bucket's record, and refuses a policy that the bucket's settings block.
    /// </summary>
    private static void SetDocument(BucketRecord bucket, string name, byte[] stored)
    {
        bucket.Documents[name] = Encoding.UTF8.GetString(stored);
        if (name == "policy")
        {
            S3Authorizer.RequirePolicyNotBlocked(bucket);
        }
    }

    /// <summary>Sets the headers that show the browser what a matching rule allows.</summary>
    private static void SetCorsHeaders(S3Call call, CorsRule rule)
    {
        // Browsers do not accept credentials together with the wildcard origin.
        if (rule.Origins.Contains("*"))
        {
            call.Response.SetHeader("access-control-allow-origin", "*");
        }
        else
        {
            call.Response.SetHeader("access-control-allow-origin", call.Request["origin"]);
            call.Response.SetHeader("access-control-allow-credentials", "true");
        }

        call.Response.SetHeader("access-control-allow-methods", string.Join(", ", rule.Methods));
        call.Response.SetHeader("access-control-allow-headers", call.Request["access-control-request-headers"]);
        if (rule.Exposed.Length > 0)
        {
            call.Response.SetHeader("access-control-expose-headers", string.Join(", ", rule.Exposed));
        }

        call.Response.SetHeader("access-control-max-age", rule.MaxAgeSeconds);
    }

    /// <summary>
    /// Returns the first rule that allows the origin, the method and the headers of a request, or null.
    /// </summary>
    private static CorsRule? FindCorsRule(CorsRule[] rules, S3Request request)
    {
        string? origin = request["origin"];
        if (origin is null || origin.Length > MaxOriginLength)
        {
            return null;
        }

        // The origin and the list of headers are repeated in the response, so they must be valid there.
        string headerList = request["access-control-request-headers"] ?? "";
        string[] headers = headerList.Split(
            ',',
            StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries
        );
        if (headers.Length > MaxCorsHeaders || !IsValidHeaderValue(origin) || !IsValidHeaderValue(headerList))
        {
            return null;
        }

        // A preflight request asks about the method of the request that will follow it.
        string method = request["access-control-request-method"] ?? request.Method;
        return Array.Find(rules, rule => rule.Matches(origin, method, headers));
    }

    /// <summary>Records the location constraint from the optional body of CreateBucket.</summary>
    private static void ApplyLocation(BucketRecord bucket, byte[] document)
    {
        if (document.Length == 0)
        {
            return;
        }

        XElement xml = ParseXml(document, "CreateBucketConfiguration").Allow("LocationConstraint");
        string? location = xml.FindText("LocationConstraint");
        if (string.IsNullOrEmpty(location))
        {
            return;
        }

        Require(
            location.Length <= MaxLocationLength,
            IllegalLocationConstraintException,
            "The location constraint is too long."
        );
        bucket.Documents[Location] = location;
    }

    /// <summary>Converts the headers of CreateBucket to the documents that have the same effect.</summary>
    private static void ApplyCreationHeaders(BucketRecord bucket, S3Request request)
    {
        string? ownership = request["x-amz-object-ownership"];
        if (ownership is not null)
        {
            XElement rule = Element("Rule", Element("ObjectOwnership", ownership));
            SetDocument(bucket, "ownershipControls", Element("OwnershipControls", rule));
        }

        if (ObjectAttributes.ParseFlag(request, "x-amz-bucket-object-lock-enabled"))
        {
            bucket.Versioning = Versioning.Enabled;
            XElement enabled = Element("ObjectLockEnabled", "Enabled");
            SetDocument(bucket, "object-lock", Element("ObjectLockConfiguration", enabled));
        }
    }

    /// <summary>
    /// Requires the bucket that the user already owns to have the ACL and the documents of a requested one.
    /// </summary>
    private static async Task RequireExistingMatchesAsync(S3Call call, BucketRecord requested)
    {
        S3CatalogView view = await call.Gateway.Store.Catalog.GetViewAsync();
        BucketRecord? existing = await view.FindBucketAsync(requested.Name, call.Token);
        Require(existing is not null, SlowDown, "The bucket was being deleted. Send the request again.");
        Require(
            existing.Grants.Equals(requested.Grants),
            BucketAlreadyExists,
            "The bucket already exists with another ACL."
        );
        Require(
            requested.Documents.All(existing.Documents.Contains),
            BucketAlreadyOwnedByYou,
            "The bucket already exists with another configuration."
        );
    }

    private static void AssignMissingRuleIds(XElement lifecycle)
    {
        foreach (XElement rule in lifecycle.Elements())
        {
            if (string.IsNullOrEmpty(rule.FindText("ID")))
            {
                rule.SetElementValue("ID", Guid.NewGuid());
            }
        }
    }

    private static void SetDocument(BucketRecord bucket, string name, XElement xml) =>
        bucket.Documents[name] = Encoding.UTF8.GetString(FormatXml(xml));

    /// <summary>Changes the bucket if the result is valid as a whole.</summary>
    public static Task UpdateAsync(S3Call call, Action<BucketRecord> change)
    {
        return call.CallerStore.Catalog.UpdateBucketAsync(call.Config.Record, ChangeAndValidate, call.Token);

        void ChangeAndValidate(BucketRecord bucket)
        {
            BucketRecord before = bucket.Clone();
            change(bucket);
            BucketConfig.RequireValidChange(before, bucket);
        }
    }
}
