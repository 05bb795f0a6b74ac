namespace Cairn.S3.Config;

/// <summary>A rule of a lifecycle configuration. Methods take the length of a day, which tests shorten.</summary>
/// <remarks>Source: Amazon S3 User Guide, "Lifecycle configuration elements".</remarks>
internal sealed class LifecycleRule
{
    public const long DayMs = 86_400_000;

    private readonly Pair[] _tags;
    private readonly long? _largerThan;
    private readonly long? _smallerThan;
    private readonly long? _days;
    private readonly long? _dateMs;
    private readonly bool _removesMarkers;
    private readonly long? _noncurrentDays;
    private readonly long _keptVersions;
    private readonly long? _uploadDays;

    private LifecycleRule(XElement xml)
    {
        Require(
            !xml.Elements().Any(static e => e.Name.LocalName.EndsWith("Transition", StringComparison.Ordinal)),
            InvalidStorageClass,
            "Transitions are not supported, because there is only one storage class."
        );
        xml.Allow(
            "ID",
            "Status",
            "Prefix",
            "Filter",
            "Expiration",
            "NoncurrentVersionExpiration",
            "AbortIncompleteMultipartUpload"
        );
        XElement? outer = xml.Find("Filter")
            ?.Allow("And", "Prefix", "Tag", "ObjectSizeGreaterThan", "ObjectSizeLessThan");
        Require(
            outer is null || xml.Find("Prefix") is null,
            MalformedXML,
            "A rule cannot have both a prefix and a filter."
        );
        Require(
            outer.Find("And") is null || outer!.Elements().Count() == 1,
            MalformedXML,
            "And must be the only element of a filter."
        );
        XElement? filter = outer.Find("And")?.Allow("Prefix", "Tag", "ObjectSizeGreaterThan", "ObjectSizeLessThan")
            ?? outer;
        XElement? expiration = xml.Find("Expiration")?.Allow("Days", "Date", "ExpiredObjectDeleteMarker");
        XElement? noncurrent = xml.Find("NoncurrentVersionExpiration")
            ?.Allow("NoncurrentDays", "NewerNoncurrentVersions");
        (Id, IsEnabled) = (xml.FindText("ID") ?? "", xml.GetChoice("Status", "Enabled", "Disabled") == "Enabled");
        Prefix = (filter ?? xml).FindText("Prefix") ?? "";
        _tags = TagSet.FromElements(filter?.Elements("Tag") ?? [], TagSet.MaxForObject);
        (_largerThan, _smallerThan) = (
            filter.FindNumber("ObjectSizeGreaterThan"),
            filter.FindNumber("ObjectSizeLessThan")
        );
        (_days, _dateMs) = (expiration.FindNumber("Days"), TryParseIsoTime(expiration.FindText("Date")));
        _removesMarkers = expiration.IsTrue("ExpiredObjectDeleteMarker");
        (_noncurrentDays, _keptVersions) = (
            noncurrent.FindNumber("NoncurrentDays"),
            noncurrent.FindNumber("NewerNoncurrentVersions") ?? 0
        );
        _uploadDays = xml.Find("AbortIncompleteMultipartUpload")
            ?.Allow("DaysAfterInitiation")
            .FindNumber("DaysAfterInitiation");

        Require(
            Id.Length <= 255 && Prefix.Length <= 1024,
            InvalidArgument,
            "The ID or the prefix of a rule is too long."
        );
        Require(
            expiration.Find("Date") is null || _dateMs % DayMs == 0,
            InvalidArgument,
            "A date must be at midnight UTC, in ISO 8601."
        );
        Require(
            ((long?[])[_days, _noncurrentDays, _uploadDays]).All(static days => days is null or (> 0 and <= 365_000))
                && _keptVersions >= 0,
            InvalidArgument,
            "A number of days must be between 1 and 365,000, and a number of versions cannot be negative."
        );
        Require(_days is null || _dateMs is null, MalformedXML, "An expiration cannot have both days and a date.");
        Require(
            noncurrent is null || _noncurrentDays is not null,
            MalformedXML,
            "NoncurrentVersionExpiration needs NoncurrentDays."
        );
        Require(
            !(_removesMarkers || _uploadDays is not null)
                || (_tags.Length == 0 && (_largerThan ?? _smallerThan) is null),
            InvalidRequest,
            "A rule for delete markers or uploads can filter only by prefix."
        );
        Require(
            expiration is { HasElements: true } || (_noncurrentDays ?? _uploadDays) is not null,
            InvalidRequest,
            "A rule needs an action."
        );
    }

    public string Id { get; }

    public bool IsEnabled { get; }

    public string Prefix { get; }

    public bool ExpiresVersions => _removesMarkers || (_days ?? _dateMs ?? _noncurrentDays) is not null;

    /// <returns>The rules that are enabled.</returns>
    public static LifecycleRule[] ParseAll(XElement configuration)
    {
        LifecycleRule[] rules =
        [
            .. configuration.Allow("Rule").Elements().Select(static xml => new LifecycleRule(xml)),
        ];
        Require(rules.Length is > 0 and <= 1000, MalformedXML, "A lifecycle configuration has 1 to 1,000 rules.");
        Require(
            rules.DistinctBy(static rule => rule.Id).Count() == rules.Length,
            InvalidArgument,
            "The ID of a rule is repeated."
        );
        return Array.FindAll(rules, static rule => rule.IsEnabled);
    }

    /// <summary>Returns when a current object expires.</summary>
    public long? GetExpiry(string key, ObjectRecord version, long dayMs) =>
        Selects(key, version) ? _dateMs ?? AddDays(version.ModifiedMs, _days, dayMs) : null;

    public long? GetAbortTime(string key, long initiatedMs, long dayMs) =>
        key.HasPrefix(Prefix) ? AddDays(initiatedMs, _uploadDays, dayMs) : null;

    /// <param name="newer">The number of noncurrent versions that are newer than this one.</param>
    public bool IsDue(string key, VersionState state, int newer, long nowMs, long dayMs) =>
        state switch
        {
            { IsLatest: false, Version: var version } => Selects(key, version)
                && newer >= _keptVersions
                && AddDays(version.NoncurrentMs, _noncurrentDays, dayMs) <= nowMs,
            { Version.IsDeleteMarker: true } => state.IsOnly
                && (_removesMarkers ? key.HasPrefix(Prefix) : GetExpiry(key, state.Version, dayMs) <= nowMs),
            _ => GetExpiry(key, state.Version, dayMs) <= nowMs,
        };

    /// <summary>Rounds up to midnight UTC, as S3 does.</summary>
    private static long? AddDays(long timeMs, long? days, long dayMs) =>
        (((timeMs + dayMs - 1) / dayMs) + days) * dayMs;

    private bool Selects(string key, ObjectRecord version) =>
        key.HasPrefix(Prefix)
        && _tags.All(version.Tags.Contains)
        && !(version.Size <= _largerThan)
        && !(version.Size >= _smallerThan);
}
