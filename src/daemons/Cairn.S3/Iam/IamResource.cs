using Cairn.Buckets.Catalog;
using Cairn.S3.Api;
using Google.Protobuf;

namespace Cairn.S3.Iam;

/// <summary>What an action of IAM is authorized against.</summary>
/// <param name="Arn">
/// If the resource exists, this has its stored path, and never one that the caller has chosen.
/// </param>
/// <param name="Record">Null if the action creates or lists resources, or if the resource is missing.</param>
/// <param name="Absence">The error for a missing resource, which only an authorized caller gets.</param>
internal sealed record IamResource(string Arn, IMessage? Record = null, S3Exception? Absence = null)
{
    /// <summary>Finds the user, the group or the role that has a name.</summary>
    public static async Task<IamResource> FindIdentityAsync(S3Call call, IdentityKind kind, string name)
    {
        IPolicyHolder? holder = kind switch
        {
            IdentityKind.User => await call.View.FindUserAsync(name, call.Token),
            IdentityKind.Group => await call.View.FindGroupAsync(name, call.Token),
            _ => await call.View.FindRoleAsync(name, call.Token),
        };
        if (holder is not null)
        {
            return new IamResource(IamXml.GetArn(holder), holder);
        }

        string type = new IdentityReference(kind, name).KindName;
        return new IamResource(
            Arns.ForIam(type, iam: null, name),
            Absence: IdentityRules.CreateNoSuchEntity(type, name)
        );
    }

    public static async Task<IamResource> FindPolicyAsync(S3Call call, string arn)
    {
        arn = Arns.Normalize(arn);
        bool isValid = arn.HasPrefix($"{Arns.IamPrefix}policy/") || arn.HasPrefix($"{IamXml.BuiltInPrefix}policy/");
        Require(
            isValid,
            InvalidArgument,
            $"PolicyArn must be {Arns.IamPrefix}policy/NAME or {IamXml.BuiltInPrefix}policy/NAME."
        );

        ManagedPolicyRecord? policy = await call.View.FindPolicyAsync(arn.Split('/')[^1], call.Token);
        if (policy is null || IamXml.GetArn(policy) != arn)
        {
            return new IamResource(arn, Absence: IdentityRules.CreateNoSuchEntity("policy", arn));
        }

        return new IamResource(arn, policy);
    }

    public static async Task<IamResource> FindProviderAsync(S3Call call, string arn)
    {
        arn = Arns.Normalize(arn);
        Require(
            arn.HasPrefix(IamXml.ProviderPrefix),
            InvalidArgument,
            $"The ARN must be {IamXml.ProviderPrefix}HOST/PATH."
        );

        string name = arn[IamXml.ProviderPrefix.Length..];
        ProviderRecord? provider = await call.View.FindProviderAsync(name, call.Token);
        if (provider is null || call.Gateway.Store.Catalog.IsRevoked(provider))
        {
            return new IamResource(arn, Absence: IdentityRules.CreateNoSuchEntity("identity provider", name));
        }

        return new IamResource(arn, provider);
    }

    /// <summary>Returns the record of a resource that must exist.</summary>
    public T Get<T>()
        where T : IMessage => Absence is null ? (T)Record! : throw Absence;
}
