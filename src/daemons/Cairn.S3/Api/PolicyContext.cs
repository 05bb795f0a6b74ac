using System.Security.Authentication;
using Cairn.S3.Config;
using Cairn.S3.Hosting;
using Microsoft.AspNetCore.Connections.Features;

namespace Cairn.S3.Api;

/// <summary>
/// What a bucket policy can see of a request: the values of its condition keys. Most come from the headers and the
/// connection. An operation supplies the others before it asks <see cref="S3Authorizer"/> for a decision.
/// </summary>
internal sealed class PolicyContext(S3Call call)
{
    /// <summary>Values of condition keys that do not come from the headers, by lowercase name.</summary>
    public Dictionary<string, string> Values { get; } = [];

    /// <summary>The tags that the request sets.</summary>
    public Pair[] NewTags { get; set; } = [];

    private bool IsCopy => Values.ContainsKey(ConditionKeys.CopySource);

    /// <summary>
    /// Describes an action to the evaluator. The condition keys are looked up only when a statement needs them.
    /// </summary>
    /// <param name="action">An action of S3 without its service, such as GetObject.</param>
    /// <param name="key">Empty for an action on the bucket.</param>
    public AccessRequest CreateRequest(
        string bucket,
        string action,
        string key,
        ObjectRecord? version = null,
        string? versionId = null
    )
    {
        return new AccessRequest(call.Caller, PolicyActions.S3(action), Arns.ForS3(bucket, key), LookUp)
        {
            Version = version,
        };

        string[] LookUp(string conditionKey) => GetValues(conditionKey, action, version, versionId);
    }

    /// <summary>Describes an action of IAM or STS to the evaluator.</summary>
    /// <param name="action">With its service, such as iam:CreateUser.</param>
    /// <param name="resource">An ARN without an account.</param>
    public AccessRequest CreateRequest(Caller caller, string action, string resource)
    {
        return new AccessRequest(caller, PolicyActions.Get(action), resource, LookUp);

        string[] LookUp(string conditionKey) => GetValues(conditionKey, action, version: null, versionId: null);
    }

    /// <summary>Looks up a condition key of a policy for one action of the request.</summary>
    /// <returns>The values of a condition key, which are none if the request does not have the key.</returns>
    private string[] GetValues(string conditionKey, string action, ObjectRecord? version, string? versionId)
    {
        // In a key such as s3:RequestObjectTag/Team, the name of the tag after the slash is case-sensitive.
        string[] parts = conditionKey.Split('/', 2);
        bool namesTag = parts.Length == 2 && parts[0].EndsWith("Tag", StringComparison.OrdinalIgnoreCase);
        string name = (namesTag ? parts[0] : conditionKey).ToLowerInvariant();
        if (name == "s3:requestobjecttagkeys")
        {
            return [.. NewTags.Select(static tag => tag.Name)];
        }

        bool readsCopySource = IsCopy && action is ("GetObject" or "GetObjectVersion");
        if (readsCopySource)
        {
            // Keys supplied by the customer (SSE-C) come in two sets of headers, for the source and for the target.
            // When the source is read, a condition on the ordinary headers is redirected to those of the source.
            name = name.Replace(
                ObjectEncryption.CustomerPrefix,
                ObjectEncryption.SourcePrefix,
                StringComparison.Ordinal
            );
        }

        // A value that the operation has supplied takes precedence over those that are derived from the request.
        if (Values.TryGetValue(name, out string? supplied))
        {
            return [supplied];
        }

        string? value = name switch
        {
            "s3:versionid" => versionId,
            "s3:existingobjecttag" => version?.Tags.FirstOrDefault(IsNamedInKey)?.Value,
            "s3:requestobjecttag" => Array.Find(NewTags, IsNamedInKey)?.Value,
            _ => GetRequestValue(name),
        };
        return value is null ? [] : [value];

        // The two tag keys are supported only with a slash and a tag name, so the second part exists.
        bool IsNamedInKey(Pair tag) => tag.Name == parts[1];
    }

    /// <summary>Returns the value of a condition key that is the same for every action of the request.</summary>
    private string? GetRequestValue(string name) =>
        name switch
        {
            "aws:currenttime" => FormatIsoTime(call.NowMs),
            "aws:epochtime" => $"{call.NowMs / 1000}",
            "aws:referer" => call.Request["referer"],
            "aws:securetransport" => call.Http.Request.IsHttps ? "true" : "false",
            "aws:sourceip" => S3Gateway.GetClientAddress(call.Http),
            "aws:useragent" => call.Request["user-agent"],
            "s3:authtype" => GetAuthType(),
            "s3:signatureversion" => GetSignatureVersion(),
            "s3:tlsversion" => GetTlsVersion(),
            "s3:object-lock-remaining-retention-days" => GetRemainingRetentionDays(),

            // Anyone can send headers with these names, so only the fields of the verified signature count.
            "s3:x-amz-algorithm"
            or "s3:x-amz-credential"
            or "s3:x-amz-date"
            or "s3:x-amz-expires"
            or "s3:x-amz-signature"
            or "s3:x-amz-signedheaders" => call.Authenticator.VerifiedSignature?.PolicyValues.GetValueOrDefault(name),

            // A listing supplies these itself. Other requests are authorized as ListBucket too, but ignore the
            // parameters.
            "s3:delimiter" or "s3:max-keys" or "s3:prefix" => null,

            // Policies use these to forbid blind overwrites, which the other forms of the headers allow.
            "s3:if-none-match" => call.Request["if-none-match"] is "*" ? "*" : null,
            "s3:if-match" => GetSingleIfMatchTag(),

            _ => name.HasPrefix("s3:") ? GetHeaderValue(name) : null,
        };

    private string? GetAuthType()
    {
        if (call.Authenticator.VerifiedSignature is null)
        {
            return null;
        }

        // The fields of a form have replaced its headers, and can have any name.
        bool isForm = call.Body.Prefetched is not null && call.Request.Bucket != "";
        if (isForm)
        {
            return "POST";
        }

        return call.Request["authorization"] is null ? "REST-QUERY-STRING" : "REST-HEADER";
    }

    private string? GetSignatureVersion() =>
        call.Authenticator.VerifiedSignature switch
        {
            null => null,
            SignatureV2 => "AWS",
            _ => SignatureV4.Algorithm,
        };

    private string? GetTlsVersion() =>
        call.Http.Features.Get<ITlsHandshakeFeature>()?.Protocol switch
        {
            SslProtocols.Tls12 => "1.2",
            SslProtocols.Tls13 => "1.3",
            _ => null,
        };

    /// <summary>Returns the days until the end of the retention that the request sets, rounded up.</summary>
    private string? GetRemainingRetentionDays()
    {
        const string DateKey = "s3:object-lock-retain-until-date";
        long? untilMs = TryParseIsoTime(Values.GetValueOrDefault(DateKey) ?? GetHeaderValue(DateKey));
        if (untilMs is null)
        {
            return null;
        }

        long remainingMs = Math.Max(untilMs.Value - call.NowMs, 0);
        return $"{(remainingMs + LifecycleRule.DayMs - 1) / LifecycleRule.DayMs}";
    }

    /// <returns>Null if the If-Match header is missing, or has a wildcard or a list.</returns>
    private string? GetSingleIfMatchTag()
    {
        string? header = call.Request["if-match"];
        bool isSingleTag = header is not null && header.IndexOfAny(['*', ',']) < 0;
        return isSingleTag ? header : null;
    }

    /// <summary>
    /// Returns the header that a condition key such as s3:x-amz-acl or s3:object-lock-mode stands for.
    /// </summary>
    private string? GetHeaderValue(string name)
    {
        // Only a copy uses the headers about a source, although a read or a POST form can have them too.
        if (!IsCopy && name.HasPrefix(ConditionKeys.CopySource))
        {
            return null;
        }

        string header = name["s3:".Length..];
        return name.HasPrefix("s3:object-lock-") ? call.Request[$"x-amz-{header}"] : call.Request[header];
    }
}
