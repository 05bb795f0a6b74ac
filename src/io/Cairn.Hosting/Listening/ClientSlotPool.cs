using Cairn.Messaging.DataPlane;
using Cairn.Security;

namespace Cairn.Hosting.Listening;

/// <summary>
/// Shares a limited number of slots, such as connections or calls, among clients. While slots are free, a client may
/// have any number. When all are in use, the client with the most loses one to a client with fewer, so a greedy client
/// only locks itself out.
/// </summary>
/// <remarks>The framework's rate limiters cannot take a permit back from its holder.</remarks>
/// <param name="max">The number of slots.</param>
/// <param name="resourceName">What the slots are used for, such as "connections". Shown in health messages.</param>
/// <param name="hasCapabilities">
/// Returns whether a client has any capabilities. A client without any gets few slots and is evicted first.
/// </param>
/// <typeparam name="T">The type that occupies a slot.</typeparam>
public sealed class ClientSlotPool<T>(
    int max,
    string resourceName,
    Func<Credential, bool> hasCapabilities,
    RejectionLog rejectionLog
)
    where T : class
{
    /// <summary>
    /// The limit for a client without capabilities. It is enough for the client to learn that it has no capabilities,
    /// even if it runs many processes concurrently.
    /// </summary>
    private const int MaxUnauthorizedSlots = 64;

    private readonly Lock _gate = new();

    // Slots are counted per certificate, so that a stolen, revoked key does not count against the name's legitimate
    // owner.
    private readonly Dictionary<Credential, List<T>> _slotsByClient = [];
    private int _count;

    /// <summary>
    /// Gives one of the limited slots to the candidate, such as a new connection of the client. If all slots are in
    /// use, it tries to take one from the client that holds the most.
    /// </summary>
    /// <param name="evict">
    /// Closes a holder that is evicted to free a slot. It must not block, and is not called for a holder that has
    /// released its slot.
    /// </param>
    /// <returns>False if no slot is available.</returns>
    public bool TryAcquire(Credential client, T candidate, Action<T> evict)
    {
        lock (_gate)
        {
            // A client without capabilities (permissions) gets only a few slots, and may not evict another client.
            int ownCount = _slotsByClient.GetValueOrDefault(client)?.Count ?? 0;
            bool needsCapabilities = ownCount >= MaxUnauthorizedSlots || _count >= max;
            if (needsCapabilities && !hasCapabilities(client))
            {
                rejectionLog.Record($"{client.Name} has no capabilities and cannot open more {resourceName}");
                rejectionLog.RecordExcess(client.Name, resourceName);
                return false;
            }

            if (_count >= max)
            {
                bool hasFreedSlot = TryEvictFromTopConsumer(ownCount, evict);
                if (!hasFreedSlot)
                {
                    return false;
                }
            }

            AddHolder(client, candidate);
            return true;
        }
    }

    /// <summary>Records that a holder has one of the client's slots. The caller holds the lock.</summary>
    private void AddHolder(Credential client, T holder)
    {
        if (!_slotsByClient.TryGetValue(client, out List<T>? clientSlots))
        {
            clientSlots = [];
            _slotsByClient.Add(client, clientSlots);
        }

        clientSlots.Add(holder);
        _count++;
    }

    /// <summary>Releases a slot.</summary>
    /// <returns>False if the holder had no slot or was evicted.</returns>
    public bool Release(Credential client, T holder)
    {
        lock (_gate)
        {
            if (!_slotsByClient.TryGetValue(client, out List<T>? held))
            {
                return false;
            }

            if (!held.Remove(holder))
            {
                return false;
            }

            _count--;
            if (held.Count == 0)
            {
                _slotsByClient.Remove(client);
            }

            return true;
        }
    }

    /// <summary>Returns the number of slots that a client holds.</summary>
    public int GetCount(Credential client)
    {
        lock (_gate)
        {
            return _slotsByClient.GetValueOrDefault(client)?.Count ?? 0;
        }
    }

    /// <summary>
    /// Evicts the newest holder of a client without capabilities, or else of the client that has the most slots. The
    /// caller holds the lock.
    /// </summary>
    /// <returns>False if the top consumer has capabilities and at most one slot more than the requester.</returns>
    private bool TryEvictFromTopConsumer(int requesterSlotCount, Action<T> evict)
    {
        (Credential topClient, List<T> held) = _slotsByClient.MaxBy(GetEvictionPriority);
        rejectionLog.Record(
            $"the limit of {max} {resourceName} from clients has been reached; top consumer: {topClient.Name}"
        );
        rejectionLog.RecordExcess(topClient.Name, resourceName);
        if (hasCapabilities(topClient) && held.Count <= requesterSlotCount + 1)
        {
            return false;
        }

        T victim = held[^1];
        Release(topClient, victim);
        evict(victim);
        return true;
    }

    private int GetEvictionPriority(KeyValuePair<Credential, List<T>> clientSlots) =>
        hasCapabilities(clientSlots.Key) ? clientSlots.Value.Count : int.MaxValue;
}
