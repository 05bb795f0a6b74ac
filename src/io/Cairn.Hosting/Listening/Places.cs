using Cairn.Messaging.DataPlane;
using Cairn.Security;

namespace Cairn.Hosting.Listening;

/// <summary>
/// Shares a limited number of slots, such as connections or calls, among clients. While some are free, a client may have any number. When
/// all are taken, the client with the most gives one up for a client with fewer. So a greedy client only locks itself out.
/// </summary>
/// <param name="max">How many there are.</param>
/// <param name="what">What they are, for health: "connections".</param>
/// <param name="mayAsk">Whether a client has any rights. One without has few places, and is the first to lose them.</param>
/// <typeparam name="T">What takes a place.</typeparam>
public sealed class Places<T>(int max, string what, Func<Credential, bool> mayAsk, KeptOut keptOut)
    where T : class
{
    /// <summary>This is enough for a client to be told that it has no rights, even with many processes at once.</summary>
    private const int WithoutRightsMax = 64;

    private readonly Lock _gate = new();

    // Slots are counted by certificate, so that a thief with a revoked key does not count against the name's rightful holder.
    private readonly Dictionary<Credential, List<T>> _taken = [];
    private int _count;

    /// <summary>Gives a newcomer a place, if it can.</summary>
    /// <param name="evict">
    /// Ends another one that loses its place for it. It must not block, and is not called for one that has left.
    /// </param>
    /// <returns>False: there is no place for the newcomer.</returns>
    public bool Take(Credential client, T newcomer, Action<T> evict)
    {
        lock (_gate)
        {
            int own = _taken.GetValueOrDefault(client)?.Count ?? 0;
            if ((own >= WithoutRightsMax || _count >= max) && !mayAsk(client))
            {
                keptOut.Note($"{client.Name} has no rights, and gets no more {what}");
                return false;
            }

            if (_count >= max)
            {
                (Credential greedy, List<T> held) = _taken.MaxBy(t => mayAsk(t.Key) ? t.Value.Count : int.MaxValue);
                keptOut.Note($"all {max} places for {what} of clients are taken, most of them by {greedy.Name}");
                if (mayAsk(greedy) && held.Count <= own + 1)
                {
                    return false;
                }

                T loser = held[^1];
                Leave(greedy, loser);
                evict(loser);
            }

            if (!_taken.TryGetValue(client, out List<T>? mine))
            {
                _taken.Add(client, mine = []);
            }

            mine.Add(newcomer);
            _count++;
            return true;
        }
    }

    /// <summary>Frees a place.</summary>
    /// <returns>False: the holder had none, or has lost it.</returns>
    public bool Leave(Credential client, T holder)
    {
        lock (_gate)
        {
            if (!_taken.TryGetValue(client, out List<T>? held) || !held.Remove(holder))
            {
                return false;
            }

            _count--;
            if (held.Count == 0)
            {
                _taken.Remove(client);
            }

            return true;
        }
    }

    /// <summary>How many places a client has.</summary>
    public int CountOf(Credential client)
    {
        lock (_gate)
        {
            return _taken.GetValueOrDefault(client)?.Count ?? 0;
        }
    }
}
