using System.Security.Cryptography;
using System.Text;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;
using Cairn.Common;

namespace Cairn.Backups.Buckets;

/// <summary>What a <see cref="CopyPlan"/> depends on besides the two histories.</summary>
internal sealed record CopyRules
{
    /// <summary>The <see cref="ICopyBucket.Identity"/> of the source.</summary>
    public required string Source { get; init; }

    /// <summary>The <see cref="ICopyBucket.Incarnation"/> of the source.</summary>
    public string Incarnation { get; init; } = "";

    /// <summary>The result of <see cref="CopyPlan.GetPlace"/> for the key.</summary>
    public string Place { get; init; } = "";

    /// <summary>Whether the source had no keys at all when the run started.</summary>
    public bool IsSourceEmpty { get; init; }

    /// <inheritdoc cref="BucketCopyOptions.KeepsRemoved"/>
    public bool KeepsRemoved { get; init; }

    /// <inheritdoc cref="BucketCopyOptions.IsConfirmed"/>
    public bool IsConfirmed { get; init; }

    /// <inheritdoc cref="ICopyBucket.ReplacesNullVersion"/>
    public bool ReplacesNullVersion { get; init; }

    /// <inheritdoc cref="ICopyBucket.HasMarkerOrigins"/>
    public bool HasMarkerOrigins { get; init; }

    public long NowMs { get; init; }
}

/// <summary>A version of the source, and its copy in the destination.</summary>
internal readonly record struct VersionMatch(ObjectRecord Original, ObjectRecord Copy);

/// <summary>What must be done to give a key in the destination the history that it has in the source. It does no I/O.</summary>
/// <remarks>
/// S3 can only append to a history. So the oldest versions of the source that have copies in the right order stay as they
/// are, all later ones are appended, and then the remaining copies are removed. Each state in between leads to the same
/// result, so an interruption needs no record. Only <see cref="Judge"/> decides whether a version may be destroyed, whether
/// by a removal or by an addition that replaces it.
/// </remarks>
internal sealed class CopyPlan
{
    private const int DigestBytes = 8;

    /// <summary>Some services store retention dates in whole seconds.</summary>
    private const long RetentionToleranceMs = 999;

    /// <summary>The encryption by another service that leaves an ETag a digest of the data, unlike SSE-KMS.</summary>
    private const string SseS3 = "AES256";

    private const string ForeignProblem =
        "the destination has a version that is not a copy, which a copy would hide or replace; "
        + "to copy the key anyway, delete that version";

    private const string KeptProblem =
        "a copy would replace the null version in the destination, which must be kept; "
        + "to store it as another version, pass --keep-removed";

    private readonly IReadOnlyList<ObjectRecord> _source;
    private readonly IReadOnlyList<ObjectRecord> _destination;
    private readonly CopyRules _rules;

    /// <summary>The versions of the source by the IDs that clients know.</summary>
    private readonly Dictionary<string, ObjectRecord> _originals = [];

    private CopyPlan(IReadOnlyList<ObjectRecord> source, IReadOnlyList<ObjectRecord> destination, CopyRules rules)
    {
        _source = source;
        _destination = destination;
        _rules = rules;
        foreach (ObjectRecord original in source)
        {
            _originals[original.GetVersionId()] = original;
        }
    }

    /// <summary>Whether a version of the destination may be destroyed, or why not.</summary>
    private enum Verdict
    {
        Expendable,

        /// <summary>The version is not a copy from this source to this key.</summary>
        Foreign,

        /// <summary>The version stays because of a lock or by request.</summary>
        Kept,

        /// <summary>The source may have lost the original instead of having deleted it.</summary>
        Unconfirmed,
    }

    public List<VersionMatch> Matches { get; } = [];

    /// <summary>The versions of the source to append, oldest first.</summary>
    public List<ObjectRecord> Additions { get; } = [];

    /// <summary>The copies to remove after the additions, oldest first.</summary>
    public List<ObjectRecord> Removals { get; } = [];

    /// <summary>The IDs that the source's listing lacks. A direct request must confirm that before anything is done.</summary>
    public List<string> AbsentIds { get; } = [];

    /// <summary>The copies with an unexpected ETag. Their data must prove to be equal before anything is done.</summary>
    public List<VersionMatch> Suspects { get; } = [];

    /// <summary>The number of copies that have no original, but stay because of a lock or by request.</summary>
    public int Kept { get; private set; }

    /// <summary>The number of copies that have no original, and that only a confirmed run destroys.</summary>
    public int Unconfirmed { get; private set; }

    /// <summary>Whether the destination has a version that is not a copy from this source.</summary>
    public bool HasForeignVersions { get; private set; }

    /// <summary>Why the key will be incomplete even after the plan has been carried out, or null.</summary>
    public string? Problem { get; private set; }

    /// <summary>Whether nothing is done, because an addition would hide or replace a version that must stay as it is.</summary>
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
        CopyPlan plan = new(source, destination, rules);
        plan.FindSuspects();
        List<ObjectRecord> surplus = plan.PlanAdditions();
        plan.PlanRemovals(surplus);
        plan.PlanCurrentVersion();
        plan.PlanReplacement();
        plan.RequireOnlyExpendableDestroyed();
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
    public static OriginRecord CreateOrigin(ObjectRecord original, CopyRules rules) =>
        new()
        {
            Source = rules.Source,
            Incarnation = rules.Incarnation,
            Place = rules.Place,
            VersionId = original.GetVersionId(),
            Fingerprint = GetFingerprint(original),
            Attributes = GetAttributeDigest(original),
        };

    /// <summary>Identifies where a copy is stored. It differs for two copies of a bucket whose prefixes are nested.</summary>
    /// <param name="prefix">The <see cref="ICopyBucket.Prefix"/> of the destination.</param>
    public static string GetPlace(string prefix, string key) => GetDigest($"{prefix}\0{key}");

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
        return candidate.Origin.Place == rules.Place
            && candidate.Origin.VersionId == original.GetVersionId()
            && candidate.Origin.Fingerprint == GetFingerprint(original);
    }

    public static string GetDigest(string text) =>
        Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(text)).AsSpan(0, DigestBytes));

    /// <summary>A delete marker that cannot record its origin counts as a copy, because removing it loses no data.</summary>
    private static bool IsOwn(ObjectRecord version, CopyRules rules) =>
        version.Origin is null
            ? version.IsDeleteMarker && !rules.HasMarkerOrigins
            : version.Origin.Source == rules.Source && version.Origin.Place == rules.Place;

    /// <summary>Whether the two ETags differ, although they are normally the same digest if the data is the same.</summary>
    private static bool HasUnexpectedEtag(ObjectRecord copy, ObjectRecord original)
    {
        if (original.Encryption is not null || copy.Encryption is { MasterKey: not SseS3 })
        {
            return false;
        }

        // The ETag of a multipart upload ends with the number of its parts, and a large version is copied in other parts.
        string[] expected = original.Etag.Split('-');
        string[] actual = copy.Etag.Split('-');
        bool hasOtherParts = actual.Length > 1 && actual[^1] != expected[^1];
        return !hasOtherParts
            && IsMd5(expected[0])
            && IsMd5(actual[0])
            && !original.Etag.Equals(copy.Etag, StringComparison.OrdinalIgnoreCase);
    }

    private static bool IsMd5(string text) => text.Length == 2 * MD5.HashSizeInBytes && text.All(char.IsAsciiHexDigit);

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

    /// <summary>Decides whether a version of the destination may be destroyed once the additions have been made.</summary>
    private Verdict Judge(ObjectRecord version)
    {
        if (!IsOwn(version, _rules))
        {
            return Verdict.Foreign;
        }

        if (version.LegalHold || version.IsRetained(_rules.NowMs, bypassGovernance: false))
        {
            return Verdict.Kept;
        }

        // A delete marker has no data, and each version of the source has another copy after the additions.
        if (version.IsDeleteMarker || FindOriginal(version) is not null)
        {
            return Verdict.Expendable;
        }

        if (_rules.KeepsRemoved)
        {
            return Verdict.Kept;
        }

        return NeedsConfirmation(version) ? Verdict.Unconfirmed : Verdict.Expendable;
    }

    /// <summary>Whether the absence of a copy's original may be a loss, and the user has not accepted that.</summary>
    /// <remarks>No time can narrow this down, because a backup may be that of a bucket which had itself been restored.</remarks>
    private bool NeedsConfirmation(ObjectRecord copy) =>
        !_rules.IsConfirmed && (_rules.IsSourceEmpty || copy.Origin.Incarnation != _rules.Incarnation);

    private ObjectRecord? FindOriginal(ObjectRecord copy)
    {
        ObjectRecord? original = copy.Origin is null ? null : _originals.GetValueOrDefault(copy.Origin.VersionId);
        return original is not null && IsCopy(copy, original, _rules) ? original : null;
    }

    private void FindSuspects()
    {
        foreach (ObjectRecord copy in _destination)
        {
            ObjectRecord? original = FindOriginal(copy);
            if (original is not null && HasUnexpectedEtag(copy, original))
            {
                Suspects.Add(new VersionMatch(original, copy));
            }
        }
    }

    /// <returns>The versions of the destination that are not part of the source's history.</returns>
    private List<ObjectRecord> PlanAdditions()
    {
        IReadOnlyList<ObjectRecord> copied = SelectCopied(_source, _rules);
        List<ObjectRecord> surplus = [];
        foreach (ObjectRecord candidate in _destination)
        {
            int next = Matches.Count;
            if (next < copied.Count && IsCopy(candidate, copied[next], _rules))
            {
                Matches.Add(new VersionMatch(copied[next], candidate));
            }
            else
            {
                surplus.Add(candidate);
            }
        }

        Additions.AddRange(copied.Skip(Matches.Count));
        return surplus;
    }

    private void PlanRemovals(List<ObjectRecord> surplus)
    {
        ILookup<Verdict, ObjectRecord> judged = surplus.ToLookup(Judge);
        HasForeignVersions = judged.Contains(Verdict.Foreign);
        Kept = judged[Verdict.Kept].Count();
        bool servesForeign = HasForeignVersions && ReferenceEquals(judged[Verdict.Foreign].Last(), _destination[^1]);
        if (servesForeign && Additions.Count > 0)
        {
            Refuse(ForeignProblem);
            return;
        }

        // The history stays as it is, with its delete markers, so that it can be copied back.
        if (judged.Contains(Verdict.Unconfirmed))
        {
            AwaitConfirmation(judged[Verdict.Unconfirmed].Count());
            return;
        }

        // Without its delete marker, an object that stays would reappear under a key that the source no longer has.
        bool keepsMarkers = _source.All(static version => version.IsDeleteMarker) && (Kept > 0 || HasForeignVersions);
        foreach (ObjectRecord copy in judged[Verdict.Expendable])
        {
            if (copy.IsDeleteMarker && keepsMarkers)
            {
                Kept++;
                continue;
            }

            Removals.Add(copy);
            RequireAbsence(copy);
        }
    }

    /// <summary>Appends the source's current version again if the destination would serve a copy that is only kept.</summary>
    private void PlanCurrentVersion()
    {
        if (Problem is not null || Additions.Count > 0 || _source.Count == 0)
        {
            return;
        }

        HashSet<string> removedIds = [.. Removals.Select(static copy => copy.Id)];
        ObjectRecord current = _source[^1];
        ObjectRecord? served = _destination.LastOrDefault(version => !removedIds.Contains(version.Id));
        if (served is null || Judge(served) != Verdict.Kept || IsCopy(served, current, _rules))
        {
            return;
        }

        // An earlier run may have appended the version, and that copy is then needed although it is a duplicate.
        ObjectRecord? appended = _destination
            .SkipWhile(version => !ReferenceEquals(version, served))
            .LastOrDefault(version => IsCopy(version, current, _rules));
        if (appended is not null)
        {
            Removals.Remove(appended);
            Matches.Add(new VersionMatch(current, appended));
            return;
        }

        if (FindOriginal(served) is null && NeedsConfirmation(served))
        {
            Kept--;
            Removals.Clear();
            AwaitConfirmation(count: 1);
            return;
        }

        Additions.Add(current);
        RequireAbsence(served);
    }

    private void PlanReplacement()
    {
        ObjectRecord? replaced = FindReplaced();
        if (replaced is null)
        {
            return;
        }

        switch (Judge(replaced))
        {
            case Verdict.Expendable:
                // The version must not be removed afterward, because its successor has its ID.
                Removals.Remove(replaced);
                break;
            case Verdict.Foreign:
                Refuse(ForeignProblem);
                break;
            case Verdict.Kept:
                Refuse(KeptProblem);
                break;
            default:
                Refuse(DescribeUnconfirmed());
                break;
        }
    }

    /// <summary>Returns the version of the destination that one of the additions overwrites, or null.</summary>
    private ObjectRecord? FindReplaced()
    {
        bool replacesNull = _rules.ReplacesNullVersion && Additions.Exists(static version => version.IsNull);
        return replacesNull ? _destination.FirstOrDefault(static version => version.IsNull) : null;
    }

    private void RequireOnlyExpendableDestroyed()
    {
        foreach (ObjectRecord version in Removals.Append(FindReplaced()).OfType<ObjectRecord>())
        {
            Verdict verdict = Judge(version);
            Invariant.Require(verdict == Verdict.Expendable, $"a copy would destroy version {version.Id}: {verdict}");
        }
    }

    /// <summary>Makes the plan depend on the source's confirmation that it lacks an original which it has not listed.</summary>
    private void RequireAbsence(ObjectRecord copy)
    {
        if (copy.Origin is not null && !_originals.ContainsKey(copy.Origin.VersionId))
        {
            AbsentIds.Add(copy.Origin.VersionId);
        }
    }

    private void AwaitConfirmation(int count)
    {
        Unconfirmed = count;
        Problem = DescribeUnconfirmed();
    }

    private string DescribeUnconfirmed() =>
        _rules.IsSourceEmpty
            ? $"the source is empty, and may have lost {Unconfirmed} version(s) that the destination has"
            : $"the source has been restored, and may have lost {Unconfirmed} version(s) that the destination has";

    private void Refuse(string problem)
    {
        IsConflict = true;
        Problem = problem;
        Additions.Clear();
        Removals.Clear();
        AbsentIds.Clear();
    }
}
