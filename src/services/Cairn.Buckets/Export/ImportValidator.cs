using System.Text;
using Cairn.Buckets.Index;

namespace Cairn.Buckets.Export;

/// <summary>Refuses imported versions that the index cannot store, or that a gateway could not return.</summary>
public static class ImportValidator
{
    private const int MaxKeyBytes = 1024;

    /// <summary>A gateway accepts 8 KiB of metadata, and the tags and the ACL come on top of that.</summary>
    private const int MaxAttributeBytes = 48 << 10;

    /// <summary>Checks everything but the ID and the parts.</summary>
    /// <exception cref="S3Exception">The attributes are invalid.</exception>
    public static void ValidateAttributes(ObjectRecord version)
    {
        Require(version.CalculateSize() <= MaxAttributeBytes, "has more than 48 KiB of attributes");
        Require(version.Headers.All(IsValidHeader), "has metadata that is not allowed in a header");
        Require(!version.Etag.Any(static c => c is < ' ' or > '~' or '"'), "has an invalid ETag");
        Require(!version.Tags.Any(static tag => (tag.Name + tag.Value).Any(char.IsControl)), "has an invalid tag");
        Require(
            version.RetentionMode is "" or VersionRules.Governance or VersionRules.Compliance,
            "has an unknown retention mode"
        );

        long maxMs = DateTimeOffset.MaxValue.ToUnixTimeMilliseconds();
        Require(version.ModifiedMs > 0 && version.ModifiedMs <= maxMs, "has an invalid time");
        Require(version.RetainUntilMs >= 0 && version.RetainUntilMs <= maxMs, "has an invalid retention date");
    }

    internal static void ValidateHistory(BucketRecord bucket, string key, IReadOnlyList<VersionDescription> versions)
    {
        bool isValidKey = Encoding.UTF8.GetByteCount(key) is > 0 and <= MaxKeyBytes && !key.Contains('\0');
        Require(isValidKey, "needs a key of 1 to 1,024 bytes without NUL");
        foreach (VersionDescription version in versions)
        {
            ObjectRecord? attributes = version.Attributes;
            Require(attributes is { Content: null }, "has no valid attributes");
            Require(
                attributes!.Id != VersionRules.NullId && VersionRules.IsValidId(attributes.Id),
                "has an invalid ID"
            );
            Require(attributes.IsNull || bucket.Versioning != Versioning.Unversioned, "needs a versioned bucket");
            ValidateAttributes(attributes);
            ValidateParts(version);
        }

        Require(versions.DistinctBy(static v => v.Attributes.Id).Count() == versions.Count, "has the ID of another");
        Require(versions.Count(static v => v.Attributes.IsNull) <= 1, "is the second null version");
    }

    private static void ValidateParts(VersionDescription version)
    {
        ObjectRecord attributes = version.Attributes;
        int expectedCount = attributes.IsDeleteMarker ? 0 : Math.Max(attributes.Parts, 1);
        Require(
            version.Parts.Count == expectedCount && expectedCount <= MultipartUploads.MaxParts,
            "has a wrong number of parts"
        );
        Require(version.Parts.All(static part => part.Size is >= 0 and <= 1L << 46), "has a part of an invalid size");
        Require(version.Parts.Sum(static part => part.Size) == attributes.Size, "differs in size from its parts");
    }

    private static bool IsValidHeader(Pair header)
    {
        bool isValidName = header.Name.All(static c => char.IsAsciiLetterOrDigit(c) || "!#$%&'*+-.^_`|~".Contains(c));
        return isValidName && !header.Value.Any(static c => c is (< ' ' and not '\t') or '\x7f');
    }

    private static void Require(bool isValid, string problem)
    {
        if (!isValid)
        {
            throw new S3Exception(S3Error.InvalidArgument, $"The version {problem}.");
        }
    }
}
