using Cairn.Buckets.Catalog;
using Cairn.Common;
using Cairn.S3.Api;
using Cairn.S3.Limits;

namespace Cairn.S3.Iam;

/// <summary>An action of IAM that has been authorized.</summary>
/// <remarks>
/// Its references include the ID of the resource, so a change never reaches a successor with another path.
/// </remarks>
internal sealed class IamCall(S3Call call, QueryRequest query, IamResource resource)
{
    /// <summary>The parameters of every listing.</summary>
    public static readonly string[] PageParameters = ["Marker", "MaxItems"];

    /// <summary>AWS also returns fewer items than MaxItems. A hundred roles can take megabytes.</summary>
    private const int MaxPageItems = 100;

    /// <summary>A page ends after this many items, even if a filter has rejected all of them.</summary>
    private const int MaxExaminedItems = 1000;

    public S3Call S3 => call;

    public QueryRequest Query => query;

    public CancellationToken Token => call.Token;

    public BucketStore Store { get; } = call.CallerStore;

    public IdentityStore Identities => Store.Identities;

    public IamResource Resource => resource;

    /// <summary>The user, the group or the role that the action is about.</summary>
    public IPolicyHolder Holder => resource.Get<IPolicyHolder>();

    public ManagedPolicyRecord Policy => resource.Get<ManagedPolicyRecord>();

    public ProviderRecord Provider => resource.Get<ProviderRecord>();

    public ResourceReference Reference =>
        resource.Record switch
        {
            ManagedPolicyRecord policy => new(policy.Name, policy.Id),
            ProviderRecord provider => new(provider.Name, provider.Id),
            _ => new(Holder.Name, Holder.Id),
        };

    public IdentityReference Identity => IdentityReference.Of(Holder) with { Reference = Reference };

    /// <summary>The name after which a listing continues.</summary>
    public string Marker => query.Find("Marker") ?? "";

    /// <summary>Returns the path, the description and the tags of something that the request creates.</summary>
    public IamAttributes ParseAttributes() =>
        new()
        {
            Path = query.Find("Path") ?? "",
            Description = query.Find("Description") ?? "",
            Tags = { query.GetTags() },
        };

    public bool IsInListedPath(IamAttributes? iam) => Arns.GetPath(iam).HasPrefix(query.Find("PathPrefix") ?? "/");

    /// <summary>Returns one page of a short list, in the order of the names.</summary>
    public Task<IamPage> ListAsync<T>(IEnumerable<T> items, Func<T, string> getName, Func<T, Task<object?>> describe) =>
        ListAsync(items.OrderBy(getName, StringComparer.Ordinal).ToAsyncEnumerable(), getName, describe);

    /// <summary>Returns the page of a listing that follows <see cref="Marker"/>.</summary>
    /// <param name="items">In the order of their names.</param>
    /// <param name="describe">Returns the content of an item's element, or null to leave the item out.</param>
    public async Task<IamPage> ListAsync<T>(
        IAsyncEnumerable<T> items,
        Func<T, string> getName,
        Func<T, Task<object?>> describe
    )
    {
        int maxItems = Math.Min(query.FindNumber("MaxItems", min: 1, max: 1000) ?? MaxPageItems, MaxPageItems);
        await call.ReserveMemoryAsync();

        List<IamPage.Item> members = [];
        string last = Marker;
        int examined = 0;
        await foreach (T item in items.SkipWhile(item => string.CompareOrdinal(getName(item), Marker) <= 0))
        {
            if (members.Count == maxItems || examined == MaxExaminedItems)
            {
                return new IamPage(members, last);
            }

            call.Charge(WorkPrices.ListedEntry);
            examined++;
            last = getName(item);
            object? content = await describe(item);
            if (content is not null)
            {
                members.Add(new IamPage.Item(last, content));
            }
        }

        return new IamPage(members, Marker: null);
    }
}

/// <summary>A part of a listing.</summary>
/// <param name="Marker">Where the listing continues, or null if it is complete.</param>
internal sealed record IamPage(IReadOnlyList<IamPage.Item> Items, string? Marker)
{
    public static readonly IamPage Empty = new([], Marker: null);

    /// <summary>Describes an item without any lookup.</summary>
    public static Task<object?> Of(object? content) => Task.FromResult(content);

    /// <param name="listName">The name of the list's element, such as Users.</param>
    public XElement?[] Format(string listName) => [FormatList(listName, namePrefix: ""), .. FormatContinuation()];

    /// <summary>Formats the items whose names have a prefix.</summary>
    public XElement FormatList(string listName, string namePrefix) =>
        QueryResponse.Members(listName, Items.Where(item => item.Name.HasPrefix(namePrefix)), static item =>
            item.Content
        );

    public XElement?[] FormatContinuation() => [Element("IsTruncated", Marker is not null), Optional("Marker", Marker)];

    public sealed record Item(string Name, object Content);
}
