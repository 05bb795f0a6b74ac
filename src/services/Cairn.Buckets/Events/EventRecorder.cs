using Cairn.Buckets.Index;

namespace Cairn.Buckets.Events;

/// <summary>Adds the events of a write to its transaction, so that either both are committed or neither is.</summary>
/// <remarks>
/// A write whose event would exceed the backlog's limit is refused. Permanent deletions and lifecycle rules are exempt,
/// so that a bucket with a dead endpoint can be emptied. Their events are limited by the number of versions, because a
/// new version is refused if the backlog that its removal would join is at the limit.
/// </remarks>
internal readonly struct EventRecorder(Bucket bucket)
{
    /// <summary>What AWS reports as the user and the address of a lifecycle rule.</summary>
    private const string LifecyclePrincipal = "s3.amazonaws.com";

    /// <summary>The events that are recorded whatever the backlog.</summary>
    private static readonly string[] ExemptEvents =
    [
        EventNames.Deleted,
        EventNames.Expired,
        EventNames.ExpiredWithMarker,
    ];

    private bool HasRules => bucket.Record.Notifications.Count > 0;

    /// <summary>Adds the key's counter to the entries that a transaction reads, which saves it a second read.</summary>
    public string[] AddCounterName(string key, string[] entryNames) =>
        HasRules ? [.. entryNames, EventBatch.GetCounterName(key)] : entryNames;

    /// <summary>Throws if the backlogs have no room for the creation of a version, or for its later removal.</summary>
    public void RequireRoomForCreation(string key)
    {
        EventRecord? record = DescribeRequest();
        if (record is not null)
        {
            RequireRoom(key, record.Name);
            RequireRoomForRemoval(key);
        }
    }

    /// <summary>Records that the request has created a version.</summary>
    public void RecordCreation(KeyTransaction entries, ObjectRecord version)
    {
        RequireRoomForCreation(entries.Key);
        RecordChange(entries, version);
    }

    /// <summary>Records that the request has written the attributes of a version.</summary>
    public void RecordChange(KeyTransaction entries, ObjectRecord version)
    {
        EventRecord? record = DescribeRequest();
        if (record is null)
        {
            return;
        }

        RequireRoom(entries.Key, record.Name);
        record.Size = version.Size;
        record.Etag = version.Etag;
        Record(entries, record, version);
    }

    /// <param name="version">The version that the request has removed, or the delete marker that it has added.</param>
    public void RecordDeletion(KeyTransaction entries, string eventName, ObjectRecord version)
    {
        EventRecord? record = DescribeRequest();
        if (record is null)
        {
            return;
        }

        // A client can add any number of delete markers.
        if (eventName == EventNames.DeletedWithMarker)
        {
            RequireRoom(entries.Key, eventName);
            RequireRoomForRemoval(entries.Key);
        }

        record.Name = eventName;
        Record(entries, record, version);
    }

    /// <param name="version">
    /// The version that a lifecycle rule has removed, or the delete marker that it has added.
    /// </param>
    public void RecordExpiry(KeyTransaction entries, string eventName, ObjectRecord version)
    {
        if (!HasRules)
        {
            return;
        }

        EventRecord record = new()
        {
            Name = eventName,
            Principal = LifecyclePrincipal,
            SourceAddress = LifecyclePrincipal,
        };
        Record(entries, record, version);
    }

    /// <returns>Null if the request causes no events.</returns>
    private EventRecord? DescribeRequest() => HasRules ? bucket.DescribeRequest?.Invoke() : null;

    private IEnumerable<NotificationRule> FindRules(string key, string eventName) =>
        bucket.Record.Notifications.Where(rule => NotificationRules.Matches(rule, eventName, key));

    private void RequireRoomForRemoval(string key)
    {
        foreach (string eventName in ExemptEvents)
        {
            RequireRoom(key, eventName);
        }
    }

    private void RequireRoom(string key, string eventName)
    {
        IEventListener? listener = bucket.Store.Options.EventListener;
        foreach (NotificationRule rule in FindRules(key, eventName))
        {
            if (listener?.HasRoom(bucket.Record, rule.Endpoint) == false)
            {
                throw new S3Exception(
                    S3Error.SlowDown,
                    $"Too many events of the bucket are waiting for the endpoint '{rule.Endpoint}'."
                );
            }
        }
    }

    private void Record(KeyTransaction entries, EventRecord record, ObjectRecord version)
    {
        NotificationRule[] rules = [.. FindRules(entries.Key, record.Name)];
        if (rules.Length == 0)
        {
            return;
        }

        bool hasVersionId = bucket.Record.Versioning != Versioning.Unversioned || !version.IsNull;
        record.VersionId = hasVersionId ? version.GetVersionId() : "";
        record.TimeMs = bucket.Store.NowMs;

        ulong count = entries.GetEventCount() + 1;
        string sequencer = EventBatch.FormatSequencer(entries.EventEra, count);
        List<QueuedEvent> events = [];
        foreach (NotificationRule rule in rules)
        {
            events.Add(new QueuedEvent(entries.Key, rule.Endpoint, sequencer, new(record) { RuleId = rule.Id }));
        }

        entries.AddEvents(new EventBatch(bucket.Record, count, events));
    }
}
