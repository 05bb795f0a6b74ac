namespace Cairn.S3.Config;

/// <summary>
/// ACLs. A grant pairs a grantee with a permission. A grantee is a user name, a group's URI or, until resolved, a
/// mailto: URI.
/// </summary>
/// <remarks>Source: Amazon S3 User Guide, "Access control list (ACL) overview".</remarks>
internal static class AccessControlList
{
    public const string Read = "READ";
    public const string Write = "WRITE";
    public const string ReadAcl = "READ_ACP";
    public const string WriteAcl = "WRITE_ACP";
    public const string FullControl = "FULL_CONTROL";
    public const string EmailPrefix = "mailto:";

    private const string GroupPrefix = "http://acs.amazonaws.com/groups/";
    private const string AllUsers = GroupPrefix + "global/AllUsers";
    private const string AuthenticatedUsers = GroupPrefix + "global/AuthenticatedUsers";
    private const int MaxGrants = 100;

    private static readonly string[] Permissions = [Read, Write, ReadAcl, WriteAcl, FullControl];

    public static bool IsGroup(this Pair grant) => grant.Name.HasPrefix(GroupPrefix);

    public static bool IsPublic(this Pair grant) => grant.Name is AllUsers or AuthenticatedUsers;

    /// <param name="user">Null if the request is anonymous.</param>
    public static bool Allows(IEnumerable<Pair> grants, string? user, string permission, bool ignorePublic) =>
        grants.Any(grant =>
            (grant.Value == permission || grant.Value == FullControl)
            && (
                grant.Name == user
                || (!ignorePublic && (grant.Name == AllUsers || (grant.Name == AuthenticatedUsers && user is not null)))
            )
        );

    public static List<Pair> CreatePrivate(string owner) => [Grant(owner, FullControl)];

    /// <returns>Null if the request has neither a canned ACL nor grants in its headers.</returns>
    public static List<Pair>? FromHeaders(S3Request request, string owner, string bucketOwner)
    {
        List<Pair> grants =
        [
            .. from permission in Permissions
            from grantee in request[$"x-amz-grant-{permission.Replace('_', '-').ToLowerInvariant()}"]?.Split(',') ?? []
            let field = grantee.Split('=', 2, StringSplitOptions.TrimEntries)
            select Grant(ParseGrantee(field[0].ToLowerInvariant(), field[^1].Trim('"')), permission),
        ];
        Require(grants.Count <= MaxGrants, MalformedACLError, $"An ACL can have {MaxGrants} grants.");
        Require(
            grants.Count == 0 || request["x-amz-acl"] is null,
            InvalidRequest,
            "A canned ACL cannot be combined with grants."
        );
        Pair own = Grant(owner, FullControl);
        return request["x-amz-acl"] switch
        {
            null => grants.Count > 0 ? grants : null,
            "private" => [own],
            "public-read" => [Grant(AllUsers, Read), own],
            "public-read-write" => [Grant(AllUsers, Read), Grant(AllUsers, Write), own],
            "authenticated-read" => [Grant(AuthenticatedUsers, Read), own],
            "bucket-owner-read" => owner == bucketOwner ? [own] : [own, Grant(bucketOwner, Read)],
            "bucket-owner-full-control" => owner == bucketOwner ? [own] : [own, Grant(bucketOwner, FullControl)],
            _ => throw new S3Exception(InvalidArgument, "The canned ACL is not supported."),
        };
    }

    public static List<Pair> FromXml(XElement policy, string owner)
    {
        Require(
            (policy.Find("Owner").FindText("ID") ?? owner) == owner,
            AccessDenied,
            "An ACL cannot change the owner."
        );
        List<Pair> grants =
        [
            .. from grant in policy
                .Allow("Owner", "AccessControlList")
                .Find("AccessControlList")
                ?.Allow("Grant")
                .Elements()
                ?? []
            let field = grant
                .Get("Grantee")
                .Elements()
                .FirstOrDefault(static e => e.Name != "DisplayName" && e.Value.Length > 0)
            select Grant(
                ParseGrantee(field?.Name.LocalName.ToLowerInvariant(), field?.Value ?? ""),
                grant.GetChoice("Permission", Permissions)
            ),
        ];
        Require(grants.Count <= MaxGrants, MalformedACLError, $"An ACL can have {MaxGrants} grants.");
        return grants;
    }

    /// <param name="describe">Returns the ID and the display name of a user.</param>
    public static XElement ToXml(string owner, IEnumerable<Pair> grants, Func<string, XElement[]> describe) =>
        Element(
            "AccessControlPolicy",
            Element("Owner", describe(owner)),
            Element(
                "AccessControlList",
                grants
                    .OrderBy(static grant => !grant.IsGroup())
                    .Select(grant =>
                        Element(
                            "Grant",
                            Element(
                                "Grantee",
                                new XAttribute("type", grant.IsGroup() ? "Group" : "CanonicalUser"),
                                grant.IsGroup() ? Element("URI", grant.Name) : describe(grant.Name)
                            ),
                            Element("Permission", grant.Value)
                        )
                    )
            )
        );

    private static Pair Grant(string grantee, string permission) => new() { Name = grantee, Value = permission };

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
