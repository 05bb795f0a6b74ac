using Cairn.Objects;

namespace Cairn.Client;

/// <summary>
/// A watch on an object, which yields its notifications to one enumerator at a time. It survives failovers, and
/// registers itself again if it has expired. The enumeration ends when the watch is disposed. It throws a
/// <see cref="CairnException"/> if the object is removed or the client loses access.
/// </summary>
public interface IObjectWatch : IAsyncEnumerable<WatchEvent>, IAsyncDisposable
{
    /// <summary>
    /// Identifies the watch in listings and replies. It changes when the watch registers itself again.
    /// </summary>
    ulong Id { get; }
}

/// <summary>A notification, or the signal that some may have been missed.</summary>
public sealed class WatchEvent
{
    private Action<ReadOnlyMemory<byte>>? _acknowledge;

    /// <summary>Creates a notification. Intended for the library itself and for tests of applications.</summary>
    /// <param name="payload">See <see cref="Payload"/>.</param>
    /// <param name="sender">See <see cref="Sender"/>.</param>
    /// <param name="senderId">See <see cref="SenderId"/>.</param>
    /// <param name="acknowledge">Receives the first reply.</param>
    public WatchEvent(
        ReadOnlyMemory<byte> payload,
        string sender = "",
        ulong senderId = 0,
        Action<ReadOnlyMemory<byte>>? acknowledge = null
    )
    {
        Payload = payload;
        Sender = sender;
        SenderId = senderId;
        _acknowledge = acknowledge;
    }

    /// <summary>The event for which <see cref="IsMissed"/> is true.</summary>
    public static WatchEvent Missed { get; } = new(default);

    /// <summary>
    /// Whether this is not a notification, but the signal that some may have been missed: read again whatever they
    /// describe. It follows a failover, a lost registration or a notification that timed out undelivered, and comes
    /// when the OSD is silent for too long.
    /// </summary>
    public bool IsMissed => this == Missed;

    /// <summary>The notifier's data.</summary>
    public ReadOnlyMemory<byte> Payload { get; }

    /// <summary>The notifier's entity, such as <c>client.web</c>.</summary>
    public string Sender { get; }

    /// <summary>The notifier's <see cref="CairnClient.Id"/>.</summary>
    public ulong SenderId { get; }

    /// <summary>
    /// Acknowledges the notification. Otherwise that happens, with an empty reply, when the enumerator is asked for the
    /// next event, but not if the loop is left. Further calls have no effect.
    /// </summary>
    /// <param name="reply">Up to 4 KiB for the notifier. The bytes are copied.</param>
    public void Acknowledge(ReadOnlyMemory<byte> reply = default)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThan(reply.Length, ObjectLimits.MaxNotifyReplyBytes, nameof(reply));

        Action<ReadOnlyMemory<byte>>? acknowledge = Interlocked.Exchange(ref _acknowledge, null);
        acknowledge?.Invoke(reply);
    }
}

/// <summary>A watcher of an object.</summary>
/// <param name="Id">See <see cref="IObjectWatch.Id"/>.</param>
/// <param name="Entity">The watcher's entity, such as <c>client.web</c>.</param>
/// <param name="ClientId">The watcher's <see cref="CairnClient.Id"/>.</param>
public sealed record WatcherInfo(ulong Id, string Entity, ulong ClientId);

/// <summary>A watcher's acknowledgement.</summary>
/// <param name="Watcher">The watcher.</param>
/// <param name="Payload">What it passed to <see cref="WatchEvent.Acknowledge"/>.</param>
public sealed record NotifyReply(WatcherInfo Watcher, ReadOnlyMemory<byte> Payload);

/// <summary>The outcome of a notification. Each watcher that the object had is in one of the lists.</summary>
/// <param name="Replies">The acknowledgements.</param>
/// <param name="TimedOut">
/// The watchers that did not acknowledge it before the timeout, or before their watch ended.
/// </param>
public sealed record NotifyResult(IReadOnlyList<NotifyReply> Replies, IReadOnlyList<WatcherInfo> TimedOut);
