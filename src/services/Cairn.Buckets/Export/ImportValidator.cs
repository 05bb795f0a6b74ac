using System.Text;
using Cairn.Buckets.Compression;
using Cairn.Buckets.Index;

namespace Cairn.Buckets.Export;

/// <summary>Refuses imported versions that the index cannot store, or that a gateway could not return.</summary>
/// <remarks>It must accept everything that a gateway stores, or a backup could not be restored.</remarks>
public static class ImportValidator
{
    private const int MaxKeyBytes = 1024;

    /// <summary>A gateway accepts 8 KiB of metadata, and the tags and the ACL come on top of that.</summary>
    private const int MaxAttributeBytes = 48 << 10;

    /// <summary>Checks everything but the ID and the parts of a version.</summary>
    /// <returns>What is wrong, such as "has an invalid ETag", or null if nothing is.</returns>
    public static string? FindProblem(ObjectRecord version)
    {
        if (version.CalculateSize() > MaxAttributeBytes)
        {
            return "has more than 48 KiB of attributes";
        }

        if (!version.Headers.All(IsValidHeader))
        {
            return "has metadata that is not allowed in a header";
        }

        if (version.Etag.Any(static c => c is < ' ' or > '~' or '"'))
        {
            return "has an invalid ETag";
        }

        if (version.RetentionMode is not ("" or VersionRules.Governance or VersionRules.Compliance))
        {
            return "has an unknown retention mode";
        }

        return IsValidTime(version.ModifiedMs) && IsValidTime(version.RetainUntilMs) ? null : "has an invalid time";
    }

    /// <exception cref="S3Exception">The bucket cannot have these versions of the key.</exception>
    public static void ValidateHistory(BucketRecord bucket, string key, IReadOnlyList<VersionDescription> versions)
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
            string? problem = FindProblem(attributes);
            Require(problem is null, problem);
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
        Require(version.Parts.All(HasValidCompression), "has a part with an invalid compression");
    }

    private static bool HasValidCompression(PartDescription part)
    {
        if (part.Compression is null)
        {
            return true;
        }

        // Only encrypted data is transferred in compressed form.
        return part.CipherId.Length > 0 && FrameLayout.IsValid(part.Size, part.Compression);
    }

    private static bool IsValidTime(long unixMs) =>
        unixMs >= 0 && unixMs <= DateTimeOffset.MaxValue.ToUnixTimeMilliseconds();

    private static bool IsValidHeader(Pair header)
    {
        bool isValidName = header.Name.All(static c => char.IsAsciiLetterOrDigit(c) || "!#$%&'*+-.^_`|~".Contains(c));
        return isValidName && !header.Value.Any(static c => c is (< ' ' and not '\t') or '\x7f');
    }

    private static void Require(bool isValid, string? problem)
    {
        if (!isValid)
        {
            throw new S3Exception(S3Error.InvalidArgument, $"The version {problem}.");
        }
    }
}
