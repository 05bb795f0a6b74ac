using Cairn.Buckets;
using Cairn.Buckets.Events;
using Cairn.Buckets.Records;
using Cairn.Simulation.Checkers;

namespace Cairn.Simulation.Buckets;

/// <summary>
/// The receiver of a bucket's events. All gateways deliver at once and without a lock, which is the worst that expired
/// locks can cause, so only the index keeps the events in order.
/// </summary>
internal sealed class EventHistory
{
    private const string Endpoint = "receiver";

    /// <summary>The events in the order of their first arrivals.</summary>
    private readonly List<QueuedEvent> _arrived = [];

    public static NotificationRule CreateRule() =>
        new() { Endpoint = Endpoint, Events = { "s3:ObjectCreated:*", "s3:ObjectRemoved:*" } };

    /// <summary>Delivers a batch of events of each key, and returns whether there were any.</summary>
    public async Task<bool> DeliverAsync(Bucket bucket)
    {
        List<string> keys = await bucket.Events.ListKeysAsync(Endpoint, after: "", onShardSkipped: null, default);
        await Task.WhenAll(keys.Select(key => DeliverAsync(bucket.Events, key)));
        return keys.Count > 0;
    }

    /// <summary>Checks the events of a key against its requests, once all events have been delivered.</summary>
    public IEnumerable<Violation> Check(string key, IEnumerable<KeyRequest> requests)
    {
        QueuedEvent[] events = [.. _arrived.Where(queued => queued.Key == key)];
        string[] sequencers = [.. events.Select(static queued => queued.Sequencer)];
        if (!sequencers.SequenceEqual(sequencers.Distinct().Order(StringComparer.Ordinal)))
        {
            yield return new Violation("sequencers increase", $"{key}: {string.Join(' ', sequencers)}");
        }

        // A write's value is its ETag. A deletion of a missing key has no event, so deletions are not matched.
        KeyRequest[] writes =
        [
            .. requests.Where(static request => request.Action is KeyAction.Write or KeyAction.Swap),
        ];
        List<KeyRequest> reported = [];
        foreach (QueuedEvent queued in events.Where(static queued => queued.Record.HasSize))
        {
            KeyRequest? write = Array.Find(writes, write => $"{write.Value}" == queued.Record.Etag && !write.IsRefused);
            if (write is null || reported.Exists(earlier => earlier == write || write.Ended < earlier.Started))
            {
                yield return new Violation("events follow the commits", $"{key}: {queued}");
                yield break;
            }

            reported.Add(write);
        }

        foreach (
            KeyRequest write in writes.Except(reported).Where(static w => w.Ended != long.MaxValue && !w.IsRefused)
        )
        {
            yield return new Violation("each committed write has an event", $"{key}: {write}");
        }
    }

    /// <summary>Returns the ETags by key that a receiver would believe a bucket without versioning to have.</summary>
    public Dictionary<string, string> Replay() =>
        _arrived
            .GroupBy(static queued => queued.Key, static queued => queued.Record)
            .Where(static events => events.Last().HasSize)
            .ToDictionary(static events => events.Key, static events => events.Last().Etag);

    private async Task DeliverAsync(BucketEvents queue, string key)
    {
        foreach (QueuedEvent queued in await queue.ListAsync(key, Endpoint, default))
        {
            if (!_arrived.Contains(queued))
            {
                _arrived.Add(queued);
            }

            await queue.RemoveAsync([queued], default);
        }
    }
}
