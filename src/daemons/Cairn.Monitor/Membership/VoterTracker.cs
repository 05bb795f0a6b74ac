using System.Collections.Immutable;
using System.Threading.Channels;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;

namespace Cairn.Monitor.Membership;

/// <summary>
/// Tracks which monitors are in the quorum: those that the leader replicates to, and that could elect its successor.
/// </summary>
/// <remarks>
/// Raft also replicates to a new monitor, which does not vote until it has caught up (see
/// <see cref="NewMonitorGuard"/>). Only that monitor knows when this has happened, so the leader asks it. An answer
/// holds for as long as the <see cref="RaftContact"/> lasts, because a monitor becomes new only by restarting.
/// </remarks>
internal sealed class VoterTracker(RaftNode node, LeaderGateway gateway, MonitorSettings settings, TimeProvider time)
{
    private static readonly TimeSpan RetryInterval = TimeSpan.FromMilliseconds(100);

    private readonly Lock _gate = new();

    /// <summary>The contacts during which a monitor has confirmed that it votes.</summary>
    private volatile ImmutableHashSet<RaftContact> _confirmed = [];

    /// <summary>The monitors in the quorum, including this one. Valid only on the leader.</summary>
    public IEnumerable<MonitorPeer> InQuorum => node.GetContacts().Where(IsVoter).Select(static c => c.Peer);

    /// <summary>Asks each monitor whether it votes whenever the leader has made contact with it.</summary>
    public async Task RunAsync(CancellationToken stop)
    {
        BoundedChannelOptions coalescing = new(capacity: 1) { FullMode = BoundedChannelFullMode.DropWrite };
        Channel<bool> changes = Channel.CreateBounded<bool>(coalescing);
        node.ContactsChanged += () => changes.Writer.TryWrite(true);

        while (true)
        {
            await ConfirmAllAsync(stop);
            await changes.Reader.ReadAsync(stop);
        }
    }

    private bool IsVoter(RaftContact contact) => contact.Peer.Name == settings.Name || _confirmed.Contains(contact);

    /// <summary>Repeats the question until all monitors in contact have confirmed, or the leadership ends.</summary>
    private async Task ConfirmAllAsync(CancellationToken stop)
    {
        while (node.Leader?.Name == settings.Name)
        {
            RaftContact[] contacts = node.GetContacts();
            lock (_gate)
            {
                _confirmed = _confirmed.Intersect(contacts);
            }

            RaftContact[] unconfirmed = [.. contacts.Where(contact => !IsVoter(contact))];
            bool[] areConfirmed = await Task.WhenAll(unconfirmed.Select(contact => TryConfirmAsync(contact, stop)));
            if (!areConfirmed.Contains(false))
            {
                return;
            }

            await Task.Delay(RetryInterval, time, stop);
        }
    }

    private async Task<bool> TryConfirmAsync(RaftContact contact, CancellationToken stop)
    {
        ProbeReply? reply = await gateway.TryProbeAsync(contact.Peer, confirm: false, stop);
        if (reply is null || reply.IsNew)
        {
            return false;
        }

        // The answer is recorded at once, because the probes of other monitors may take until their timeout.
        lock (_gate)
        {
            _confirmed = _confirmed.Add(contact);
        }

        return true;
    }
}
