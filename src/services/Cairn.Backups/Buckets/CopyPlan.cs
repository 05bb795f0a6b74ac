using System.Security.Cryptography;
using System.Text;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;

namespace Cairn.Backups.Buckets;

/// <summary>What a <see cref="CopyPlan"/> depends on besides the two histories.</summary>
/// <param name="Source">The <see cref="ICopyBucket.Identity"/> of the source.</param>
/// <param name="KeepsRemoved">Whether copies are kept after their originals have been removed.</param>
internal sealed record CopyRules(
    string Source,
    bool KeepsRemoved,
    bool ReplacesNullVersion,
    bool HasMarkerOrigins,
    long NowMs
);

/// <summary>A version of the source, and its copy in the destination.</summary>
internal readonly record struct VersionMatch(ObjectRecord Original, ObjectRecord Copy);

/// <summary>What must be done to give a key in the destination the history that it has in the source. It does no I/O.</summary>
/// <remarks>
/// S3 can only append to a history. So the oldest versions of the source that have copies in the right order stay as they
/// are, all later ones are appended, and then the remaining copies are removed. Each state in between leads to the same
/// result, so an interruption needs no record.
/// </remarks>
internal sealed class CopyPlan
{
    private const int DigestBytes = 8;

    /// <summary>Some services store retention dates in whole seconds.</summary>
    private const long RetentionToleranceMs = 999;

    public List<VersionMatch> Matches { get; } = [];

    /// <summary>The versions of the source to append, oldest first.</summary>
    public List<ObjectRecord> Additions { get; } = [];

    /// <summary>The copies to remove after the additions, oldest first.</summary>
    public List<ObjectRecord> Removals { get; } = [];

    /// <summary>The IDs that the source's listing lacks. A direct request must confirm that before anything is done.</summary>
    public List<string> AbsentIds { get; } = [];

    /// <summary>The number of copies that have no original, but stay because of a lock or by request.</summary>
    public int Kept { get; private set; }

    /// <summary>Whether the destination has a version that is not a copy from this source.</summary>
    public bool HasForeignVersions { get; private set; }

    /// <summary>Whether nothing is done, because an addition would hide or replace such a version.</summary>
    public bool IsConflict { get; private set; }

    public bool HasWork => Additions.Count > 0 || Removals.Count > 0;

    /// <param name="source">The history in the source, oldest first.</param>
    /// <param name="destination">That in the destination, with the origins and the locks.</param>
    public static CopyPlan Create(
        IReadOnlyList<ObjectRecord> source,
        IReadOnlyList<ObjectRecord> destination,
        CopyRules rules
    )
    {
        IReadOnlyList<ObjectRecord> copied = SelectCopied(source, rules);
        CopyPlan plan = new();
        List<ObjectRecord> unmatched = [];
        foreach (ObjectRecord candidate in destination)
        {
            int next = plan.Matches.Count;
            if (next < copied.Count && IsCopy(candidate, copied[next], rules))
            {
                plan.Matches.Add(new VersionMatch(copied[next], candidate));
            }
            else
            {
                unmatched.Add(candidate);
            }
        }

        List<ObjectRecord> missing = [.. copied.Skip(plan.Matches.Count)];
        bool replacesNull = rules.ReplacesNullVersion && missing.Exists(static version => version.IsNull);
        List<ObjectRecord> foreign = unmatched.FindAll(version => !IsOwn(version, rules));
        plan.HasForeignVersions = foreign.Count > 0;

        bool hidesForeign = missing.Count > 0 && foreign.Count > 0 && ReferenceEquals(foreign[^1], destination[^1]);
        plan.IsConflict = hidesForeign || (replacesNull && foreign.Exists(static version => version.IsNull));
        if (plan.IsConflict)
        {
            return plan;
        }

        // The null version that an addition replaces must not be removed afterward, because its successor has its ID.
        plan.Additions.AddRange(missing);
        unmatched.RemoveAll(version => !IsOwn(version, rules) || (replacesNull && version.IsNull));
        plan.PlanRemovals(source, unmatched, rules);
        return plan;
    }

    /// <summary>
    /// Returns the versions that get copies. Another service gets only the delete markers that hide an object, because
    /// some, such as MinIO, do not create the others.
    /// </summary>
    public static IReadOnlyList<ObjectRecord> SelectCopied(IReadOnlyList<ObjectRecord> source, CopyRules rules)
    {
        if (rules.HasMarkerOrigins)
        {
            return source;
        }

        return [.. source.Where((version, i) => !version.IsDeleteMarker || (i > 0 && !source[i - 1].IsDeleteMarker))];
    }

    /// <summary>Returns what the copy of a version records about it.</summary>
    public static OriginRecord CreateOrigin(ObjectRecord original, string source) =>
        new()
        {
            Source = source,
            VersionId = original.GetVersionId(),
            Fingerprint = GetFingerprint(original),
            Attributes = GetAttributeDigest(original),
        };

    /// <summary>Returns the copy with the tags and locks that it should have, or null if it has them.</summary>
    /// <param name="original">It must have been described, like the copy.</param>
    public static ObjectRecord? PlanUpdate(ObjectRecord original, ObjectRecord copy, long nowMs)
    {
        // While the original is unchanged, any difference is a change that was made in the destination.
        string digest = GetAttributeDigest(original);
        if (copy.IsDeleteMarker || copy.Origin.Attributes == digest)
        {
            return null;
        }

        ObjectRecord wanted = copy.Clone();
        if (copy.Origin.Attributes.Length > 0)
        {
            wanted.Origin.Attributes = digest;
        }

        if (FormatTags(original) != FormatTags(copy))
        {
            wanted.Tags.Clear();
            wanted.Tags.Add(original.Tags);
        }

        if (original.LegalHold != copy.LegalHold)
        {
            wanted.LegalHold = original.LegalHold;
        }

        if (HasStrongerRetention(original, copy, nowMs))
        {
            wanted.RetentionMode = original.RetentionMode;
            wanted.RetainUntilMs = Math.Max(original.RetainUntilMs, copy.RetainUntilMs);
        }

        return wanted.Equals(copy) ? null : wanted;
    }

    /// <summary>Whether a version of the destination is a copy of a version of the source.</summary>
    public static bool IsCopy(ObjectRecord candidate, ObjectRecord original, CopyRules rules)
    {
        if (candidate.IsDeleteMarker != original.IsDeleteMarker || candidate.Size != original.Size)
        {
            return false;
        }

        if (candidate.Origin is null)
        {
            return candidate.IsDeleteMarker && !rules.HasMarkerOrigins;
        }

        // The source is not compared, so that a bucket which has been restored or has a new address is not copied again.
        return candidate.Origin.VersionId == original.GetVersionId()
            && candidate.Origin.Fingerprint == GetFingerprint(original);
    }

    public static string GetDigest(string text) =>
        Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(text)).AsSpan(0, DigestBytes));

    /// <summary>A delete marker that cannot record its origin counts as a copy, because removing it loses no data.</summary>
    private static bool IsOwn(ObjectRecord version, CopyRules rules) =>
        version.Origin is null
            ? version.IsDeleteMarker && !rules.HasMarkerOrigins
            : version.Origin.Source == rules.Source;

    private static string GetFingerprint(ObjectRecord version) =>
        version.IsNull ? GetDigest($"{version.ModifiedMs} {version.Size} {version.Etag}") : "";

    private static string GetAttributeDigest(ObjectRecord version) =>
        GetDigest($"{version.RetentionMode} {version.RetainUntilMs} {version.LegalHold} {FormatTags(version)}");

    private static string FormatTags(ObjectRecord version) =>
        string.Join('\0', version.Tags.Select(static tag => $"{tag.Name}\0{tag.Value}").Order(StringComparer.Ordinal));

    /// <summary>Whether the original's retention is in force, and is stronger than the copy's and in no way weaker.</summary>
    private static bool HasStrongerRetention(ObjectRecord original, ObjectRecord copy, long nowMs)
    {
        if (!original.IsRetained(nowMs, bypassGovernance: false))
        {
            return false;
        }

        if (!copy.IsRetained(nowMs, bypassGovernance: false))
        {
            return true;
        }

        long extensionMs = original.RetainUntilMs - copy.RetainUntilMs;
        if (original.RetentionMode == copy.RetentionMode)
        {
            return extensionMs > RetentionToleranceMs;
        }

        return original.RetentionMode == VersionRules.Compliance && extensionMs >= -RetentionToleranceMs;
    }

    private void PlanRemovals(IReadOnlyList<ObjectRecord> source, List<ObjectRecord> surplus, CopyRules rules)
    {
        HashSet<string> listedIds = [.. source.Select(static version => version.GetVersionId())];
        bool keepsObject = surplus.Exists(copy => !copy.IsDeleteMarker && MustKeep(copy, listedIds, rules));
        bool keepsMarkers = source.All(static version => version.IsDeleteMarker) && (keepsObject || HasForeignVersions);
        foreach (ObjectRecord copy in surplus)
        {
            // Without its delete marker, an object that stays would reappear under a key that the source no longer has.
            if (copy.IsDeleteMarker ? keepsMarkers : MustKeep(copy, listedIds, rules))
            {
                Kept++;
                continue;
            }

            Removals.Add(copy);
            if (copy.Origin is not null && !listedIds.Contains(copy.Origin.VersionId))
            {
                AbsentIds.Add(copy.Origin.VersionId);
            }
        }
    }

    /// <param name="listedIds">The IDs of the versions in the source.</param>
    private static bool MustKeep(ObjectRecord copy, HashSet<string> listedIds, CopyRules rules)
    {
        bool isLocked = copy.LegalHold || copy.IsRetained(rules.NowMs, bypassGovernance: false);
        bool isDuplicate = copy.Origin.Fingerprint == "" && listedIds.Contains(copy.Origin.VersionId);
        return isLocked || (rules.KeepsRemoved && !isDuplicate);
    }
}
