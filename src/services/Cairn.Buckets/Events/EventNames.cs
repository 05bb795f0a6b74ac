namespace Cairn.Buckets.Events;

/// <summary>The events that a bucket can send, as messages name them. In a rule, each name follows "s3:".</summary>
/// <remarks>Source: Amazon S3 User Guide, "Event notification types and destinations".</remarks>
public static class EventNames
{
    public const string Put = "ObjectCreated:Put";
    public const string Posted = "ObjectCreated:Post";
    public const string Copied = "ObjectCreated:Copy";
    public const string Completed = "ObjectCreated:CompleteMultipartUpload";
    public const string Deleted = "ObjectRemoved:Delete";
    public const string DeletedWithMarker = "ObjectRemoved:DeleteMarkerCreated";
    public const string Expired = "LifecycleExpiration:Delete";
    public const string ExpiredWithMarker = "LifecycleExpiration:DeleteMarkerCreated";
    public const string TagsSet = "ObjectTagging:Put";
    public const string TagsDeleted = "ObjectTagging:Delete";
    public const string AclSet = "ObjectAcl:Put";

    public static IReadOnlyList<string> All { get; } =
    [
        Put,
        Posted,
        Copied,
        Completed,
        Deleted,
        DeletedWithMarker,
        Expired,
        ExpiredWithMarker,
        TagsSet,
        TagsDeleted,
        AclSet,
    ];
}
