namespace Cairn.Buckets;

/// <summary>
/// The settings of a bucket that authorize a write, or that decide what it stores. A write in progress fails if one of
/// them changes. It is not affected by any other change, such as to the bucket's tags, CORS rules or lifecycle rules.
/// </summary>
internal static class WriteSettings
{
    private static readonly string[] Documents =
    [
        "encryption",
        "object-lock",
        "ownershipControls",
        "policy",
        "publicAccessBlock",
    ];

    public static bool AreEqual(BucketRecord before, BucketRecord after)
    {
        // A gateway gets the same instance for as long as the catalog is unchanged.
        if (ReferenceEquals(before, after))
        {
            return true;
        }

        return before.Owner == after.Owner
            && before.LockoutId == after.LockoutId
            && before.ClosedUntilMs == after.ClosedUntilMs
            && before.Versioning == after.Versioning
            && before.Grants.Equals(after.Grants)
            && before.Notifications.Equals(after.Notifications)
            && HaveEqualDocuments(before, after);
    }

    private static bool HaveEqualDocuments(BucketRecord before, BucketRecord after) =>
        Documents.All(name => before.Documents.GetValueOrDefault(name) == after.Documents.GetValueOrDefault(name));
}
