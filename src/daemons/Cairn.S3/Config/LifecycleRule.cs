namespace Cairn.S3.Config;

/// <summary>A rule of a lifecycle configuration. Methods take the length of a day, which tests shorten.</summary>
/// <remarks>Source: Amazon S3 User Guide, "Lifecycle configuration elements".</remarks>
internal sealed class LifecycleRule
{
    public const long DayMs = 86_400_000;

    private const int MaxRules = 1000;
    private const int MaxIdLength = 255;
    private const int MaxPrefixLength = 1024;
    private const int MaxDays = 365_000;

    // The filter, apart from the prefix.
    private readonly Pair[] _tags;
    private readonly long? _largerThan;
    private readonly long? _smallerThan;

    // The action Expiration.
    private readonly long? _expirationDays;
    private readonly long? _expirationDateMs;
    private readonly bool _removesMarkers;

    // The action NoncurrentVersionExpiration.
    private readonly long? _noncurrentDays;
    private readonly long _keptVersions;

    // The action AbortIncompleteMultipartUpload.
    private readonly long? _abortUploadDays;

    /// <summary>
    /// Parses and validates one Rule element. Its filter and each of its actions are optional, and the fields of a
    /// missing one stay empty. Allow refuses any child element other than those that it names.
    /// </summary>
    private LifecycleRule(XElement xml)
    {
        RequireSupportedChildren(xml);

        // FindText, FindNumber and IsTrue are extension methods that accept null, for an element that is missing.
        XElement? filter = FindFilter(xml);
        XElement? expiration = xml.Find("Expiration")?.Allow("Days", "Date", "ExpiredObjectDeleteMarker");
        XElement? noncurrent = xml.Find("NoncurrentVersionExpiration");
        noncurrent?.Allow("NoncurrentDays", "NewerNoncurrentVersions");

        Id = xml.FindText("ID") ?? "";
        IsEnabled = xml.GetChoice("Status", "Enabled", "Disabled") == "Enabled";

        // A rule without a filter can have the prefix as its own child.
        Prefix = (filter ?? xml).FindText("Prefix") ?? "";
        _tags = TagSet.FromElements(filter?.Elements("Tag") ?? [], TagSet.MaxForObject);
        _largerThan = filter.FindNumber("ObjectSizeGreaterThan");
        _smallerThan = filter.FindNumber("ObjectSizeLessThan");

        _expirationDays = expiration.FindNumber("Days");
        _expirationDateMs = TryParseIsoTime(expiration.FindText("Date"));
        _removesMarkers = expiration.IsTrue("ExpiredObjectDeleteMarker");

        _noncurrentDays = noncurrent.FindNumber("NoncurrentDays");
        _keptVersions = noncurrent.FindNumber("NewerNoncurrentVersions") ?? 0;

        XElement? abort = xml.Find("AbortIncompleteMultipartUpload")?.Allow("DaysAfterInitiation");
        _abortUploadDays = abort.FindNumber("DaysAfterInitiation");

        Validate(expiration, noncurrent);
    }

    public string Id { get; }

    public bool IsEnabled { get; }

    public string Prefix { get; }

    public bool ExpiresVersions =>
        _removesMarkers || _expirationDays is not null || _expirationDateMs is not null || _noncurrentDays is not null;

    public bool AbortsUploads => _abortUploadDays is not null;

    /// <returns>The rules that are enabled.</returns>
    public static LifecycleRule[] ParseAll(XElement configuration)
    {
        IEnumerable<XElement> elements = configuration.Allow("Rule").Elements();
        LifecycleRule[] rules = [.. elements.Select(static xml => new LifecycleRule(xml))];
        Require(rules.Length is > 0 and <= MaxRules, MalformedXML, "A lifecycle configuration has 1 to 1,000 rules.");
        Require(
            rules.DistinctBy(static rule => rule.Id).Count() == rules.Length,
            InvalidArgument,
            "The ID of a rule is repeated."
        );
        return Array.FindAll(rules, static rule => rule.IsEnabled);
    }

    /// <summary>Returns when a current object expires, or null if this rule does not expire it.</summary>
    public long? GetExpiry(string key, ObjectRecord version, long dayMs)
    {
        if (!Selects(key, version))
        {
            return null;
        }

        return _expirationDateMs ?? AddDays(version.ModifiedMs, _expirationDays, dayMs);
    }

    /// <summary>Returns when an incomplete upload is aborted, or null if this rule does not abort it.</summary>
    public long? GetAbortTime(string key, long initiatedMs, long dayMs) =>
        key.HasPrefix(Prefix) ? AddDays(initiatedMs, _abortUploadDays, dayMs) : null;

    /// <summary>
    /// Whether this rule expires a version by now. The version may be a delete marker, which hides the older
    /// (noncurrent) versions of its key. <c>dayMs</c> is the configured length of a day.
    /// </summary>
    /// <param name="newerNoncurrentCount">The number of noncurrent versions that are newer than this one.</param>
    public bool IsDue(string key, VersionState state, int newerNoncurrentCount, long nowMs, long dayMs)
    {
        ObjectRecord version = state.Version;
        if (!state.IsLatest)
        {
            return IsNoncurrentVersionDue(key, version, newerNoncurrentCount, nowMs, dayMs);
        }

        if (version.IsDeleteMarker)
        {
            // Removing a marker that hides older versions would make one of them current again.
            if (!state.IsOnly)
            {
                return false;
            }

            // The marker is all that remains of its key, so ExpiredObjectDeleteMarker removes it without a delay.
            if (_removesMarkers)
            {
                return key.HasPrefix(Prefix);
            }
        }

        // A current object expires by age or date, and so does a lone marker that was not handled above.
        long? expiryMs = GetExpiry(key, version, dayMs);
        return expiryMs is not null && expiryMs <= nowMs;
    }

    /// <summary>
    /// Whether this rule expires a noncurrent version by now. The newest ones are kept, and the others expire some days
    /// after they became noncurrent.
    /// </summary>
    private bool IsNoncurrentVersionDue(string key, ObjectRecord version, int newerCount, long nowMs, long dayMs)
    {
        if (!Selects(key, version) || newerCount < _keptVersions)
        {
            return false;
        }

        long? expiryMs = AddDays(version.NoncurrentMs, _noncurrentDays, dayMs);
        return expiryMs is not null && expiryMs <= nowMs;
    }

    /// <summary>
    /// Returns the element that contains the conditions of the filter, which is Filter or its child And.
    /// </summary>
    private static XElement? FindFilter(XElement rule)
    {
        XElement? filter = rule.Find("Filter");
        if (filter is null)
        {
            return null;
        }

        filter.Allow("And", "Prefix", "Tag", "ObjectSizeGreaterThan", "ObjectSizeLessThan");
        Require(rule.Find("Prefix") is null, MalformedXML, "A rule cannot have both a prefix and a filter.");

        XElement? conjunction = filter.Find("And");
        if (conjunction is null)
        {
            return filter;
        }

        Require(filter.Elements().Count() == 1, MalformedXML, "And must be the only element of a filter.");
        return conjunction.Allow("Prefix", "Tag", "ObjectSizeGreaterThan", "ObjectSizeLessThan");
    }

    /// <summary>Refuses a Rule element that has a transition or an unknown child.</summary>
    private static void RequireSupportedChildren(XElement xml)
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
    }

    private static bool IsValidDays(long? days) => days is null or (> 0 and <= MaxDays);

    /// <summary>
    /// Adds days to a time, and rounds up to midnight UTC, as S3 does. Without days, the result is null.
    /// </summary>
    private static long? AddDays(long timeMs, long? days, long dayMs)
    {
        long firstDay = (timeMs + dayMs - 1) / dayMs;
        return (firstDay + days) * dayMs;
    }

    /// <summary>
    /// Refuses a parsed rule whose values are out of range or contradict each other, or that has no action.
    /// </summary>
    private void Validate(XElement? expiration, XElement? noncurrent)
    {
        ValidateRanges(expiration);
        Require(
            _expirationDays is null || _expirationDateMs is null,
            MalformedXML,
            "An expiration cannot have both days and a date."
        );
        Require(
            noncurrent is null || _noncurrentDays is not null,
            MalformedXML,
            "NoncurrentVersionExpiration needs NoncurrentDays."
        );

        if (_removesMarkers || _abortUploadDays is not null)
        {
            bool hasOnlyPrefix = _tags.Length == 0 && _largerThan is null && _smallerThan is null;
            Require(hasOnlyPrefix, InvalidRequest, "A rule for delete markers or uploads can filter only by prefix.");
        }

        bool hasAction =
            expiration is { HasElements: true } || _noncurrentDays is not null || _abortUploadDays is not null;
        Require(hasAction, InvalidRequest, "A rule needs an action.");
    }

    /// <summary>Refuses a parsed rule with a text that is too long, or with an invalid date or number.</summary>
    private void ValidateRanges(XElement? expiration)
    {
        Require(
            Id.Length <= MaxIdLength && Prefix.Length <= MaxPrefixLength,
            InvalidArgument,
            "The ID or the prefix of a rule is too long."
        );

        bool hasDate = expiration.Find("Date") is not null;
        bool isMidnight = _expirationDateMs is not null && _expirationDateMs % DayMs == 0;
        Require(!hasDate || isMidnight, InvalidArgument, "A date must be at midnight UTC, in ISO 8601.");

        bool areDaysValid =
            IsValidDays(_expirationDays) && IsValidDays(_noncurrentDays) && IsValidDays(_abortUploadDays);
        Require(
            areDaysValid && _keptVersions >= 0,
            InvalidArgument,
            "A number of days must be between 1 and 365,000, and a number of versions cannot be negative."
        );
    }

    /// <summary>Whether a version passes the filter.</summary>
    private bool Selects(string key, ObjectRecord version)
    {
        bool isLargeEnough = _largerThan is null || version.Size > _largerThan;
        bool isSmallEnough = _smallerThan is null || version.Size < _smallerThan;
        return key.HasPrefix(Prefix) && _tags.All(version.Tags.Contains) && isLargeEnough && isSmallEnough;
    }
}
