namespace Cairn.Buckets.Catalog;

/// <summary>The configuration with which a bucket starts, as in AWS since April 2023.</summary>
public static class BucketDefaults
{
    private const string OwnershipDocument = "ownershipControls";

    private const string OwnerEnforced =
        "<OwnershipControls xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">"
        + "<Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule></OwnershipControls>";

    /// <summary>Makes the bucket's owner the owner of all its objects, and takes the effect from all ACLs.</summary>
    public static void DisableAcls(BucketRecord bucket) => bucket.Documents[OwnershipDocument] = OwnerEnforced;
}
