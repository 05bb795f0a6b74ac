using static Cairn.Buckets.Policies.AclPermission;

namespace Cairn.S3.Config;

/// <summary>
/// ACLs. A grant pairs a grantee with a permission. A grantee is a user name, a group's URI or, until resolved, a
/// mailto: URI.
/// </summary>
/// <remarks>Source: Amazon S3 User Guide, "Access control list (ACL) overview".</remarks>
internal static class AccessControlList
{
    public const string EmailPrefix = "mailto:";

    private const int MaxGrants = 100;

    private static readonly string[] Permissions = [Read, Write, ReadAcl, WriteAcl, FullControl];

    public static bool IsGroup(this Pair grant) => grant.Name.HasPrefix(GroupPrefix);

    public static bool IsPublic(this Pair grant) => grant.Name is AllUsers or AuthenticatedUsers;

    /// <summary>Returns what an ACL in the headers of a request asks for, which is nothing if there is none.</summary>
    /// <param name="owners">The users who have full control anyway.</param>
    public static CreationOptions Classify(List<Pair>? grants, params string[] owners)
    {
        if (grants is null)
        {
            return CreationOptions.None;
        }

        bool isPrivate = grants.TrueForAll(grant => owners.Contains(grant.Name));
        return isPrivate ? CreationOptions.PrivateAcl : CreationOptions.SharedAcl;
    }

    public static List<Pair> CreatePrivate(string owner) => [Grant(owner, FullControl)];

    /// <summary>
    /// Returns the ACL that a request sets, either as a canned ACL in x-amz-acl or in the x-amz-grant-* headers.
    /// </summary>
    /// <returns>Null if the request has neither a canned ACL nor grants in its headers.</returns>
    public static List<Pair>? FromHeaders(S3Request request, string owner, string bucketOwner)
    {
        List<Pair> grants = ParseGrantHeaders(request);
        Require(grants.Count <= MaxGrants, MalformedACLError, $"An ACL can have {MaxGrants} grants.");
        Require(
            grants.Count == 0 || request["x-amz-acl"] is null,
            InvalidRequest,
            "A canned ACL cannot be combined with grants."
        );

        Pair ownerGrant = Grant(owner, FullControl);
        return request["x-amz-acl"] switch
        {
            null => grants.Count > 0 ? grants : null,
            "private" => [ownerGrant],
            "public-read" => [Grant(AllUsers, Read), ownerGrant],
            "public-read-write" => [Grant(AllUsers, Read), Grant(AllUsers, Write), ownerGrant],
            "authenticated-read" => [Grant(AuthenticatedUsers, Read), ownerGrant],
            "bucket-owner-read" => owner == bucketOwner ? [ownerGrant] : [ownerGrant, Grant(bucketOwner, Read)],
            "bucket-owner-full-control" => owner == bucketOwner
                ? [ownerGrant]
                : [ownerGrant, Grant(bucketOwner, FullControl)],
            _ => throw new S3Exception(InvalidArgument, "The canned ACL is not supported."),
        };
    }

    public static List<Pair> FromXml(XElement policy, string owner)
    {
        string? claimedOwner = policy.Find("Owner").FindText("ID");
        Require(claimedOwner is null || claimedOwner == owner, AccessDenied, "An ACL cannot change the owner.");

        XElement? list = policy.Allow("Owner", "AccessControlList").Find("AccessControlList");
        if (list is null)
        {
            return [];
        }

        List<Pair> grants = [.. list.Allow("Grant").Elements().Select(ParseGrant)];
        Require(grants.Count <= MaxGrants, MalformedACLError, $"An ACL can have {MaxGrants} grants.");
        return grants;
    }

    /// <param name="describe">Returns the ID and the display name of a user.</param>
    public static XElement ToXml(string owner, IEnumerable<Pair> grants, Func<string, XElement[]> describe)
    {
        IEnumerable<Pair> groupsFirst = grants.OrderBy(static grant => !grant.IsGroup());
        return Element(
            "AccessControlPolicy",
            Element("Owner", describe(owner)),
            Element("AccessControlList", groupsFirst.Select(grant => FormatGrant(grant, describe)))
        );
    }

    private static Pair Grant(string grantee, string permission) => new() { Name = grantee, Value = permission };

    /// <summary>Parses headers such as <c>x-amz-grant-read: id="alice", id="bob"</c>.</summary>
    private static List<Pair> ParseGrantHeaders(S3Request request)
    {
        List<Pair> grants = [];
        foreach (string permission in Permissions)
        {
            string suffix = permission.Replace('_', '-').ToLowerInvariant();
            string[] items = request[$"x-amz-grant-{suffix}"]?.Split(',') ?? [];
            foreach (string item in items)
            {
                string[] parts = item.Split('=', 2, StringSplitOptions.TrimEntries);
                string grantee = ParseGrantee(kind: parts[0].ToLowerInvariant(), value: parts[^1].Trim('"'));
                grants.Add(Grant(grantee, permission));
            }
        }

        return grants;
    }

    private static Pair ParseGrant(XElement grant)
    {
        IEnumerable<XElement> fields = grant.Get("Grantee").Elements();
        XElement? identifier = fields.FirstOrDefault(static e => e.Name != "DisplayName" && e.Value.Length > 0);
        string grantee = ParseGrantee(identifier?.Name.LocalName.ToLowerInvariant(), identifier?.Value ?? "");
        return Grant(grantee, grant.GetChoice("Permission", Permissions));
    }

    private static XElement FormatGrant(Pair grant, Func<string, XElement[]> describe)
    {
        XElement grantee = grant.IsGroup()
            ? Element("Grantee", new XAttribute("type", "Group"), Element("URI", grant.Name))
            : Element("Grantee", new XAttribute("type", "CanonicalUser"), describe(grant.Name));
        return Element("Grant", grantee, Element("Permission", grant.Value));
    }

    private static string ParseGrantee(string? kind, string value) =>
        kind switch
        {
            "id" when !value.Contains(':', StringComparison.Ordinal) => value,
            "emailaddress" => EmailPrefix + value,
            "uri" when value is AllUsers or AuthenticatedUsers => value,
            _ => throw new S3Exception(
                InvalidArgument,
                "A grantee must be a user's ID or email address, or the group of all or of authenticated users."
            ),
        };
}
