using Cairn.Messaging;

namespace Cairn.Hosting.Listening;

/// <summary>
/// Tracks connections whose peers are not authenticated yet. When slots are short, the oldest is closed. Otherwise anybody could lock out
/// even the daemons, by connecting and staying silent.
/// </summary>
public sealed class Handshakes(TimeProvider time)
{
    /// <summary>A handshake takes milliseconds. One that is younger than this may only be waiting for a busy processor.</summary>
    private const long PatienceMs = 1000;

    private readonly Lock _gate = new();
    private readonly LinkedList<Begun> _open = new();

    /// <summary>How many there are.</summary>
    public int Count => _open.Count;

    /// <summary>Notes a new connection.</summary>
    /// <param name="hangUp">Closes it. It is not called any more once the result is disposed.</param>
    /// <returns>To be disposed when the handshake is over, one way or the other.</returns>
    public IDisposable Begin(Action hangUp)
    {
        Begun begun = new(this, hangUp) { AtMs = time.GetMonotonicMs() };
        lock (_gate)
        {
            _open.AddLast(begun.Place);
        }

        return begun;
    }

    /// <summary>Closes the oldest connection, if its handshake has taken too long.</summary>
    public bool TryEndOldest()
    {
        lock (_gate)
        {
            if (_open.First?.Value is not { } oldest || time.GetMonotonicMs() - oldest.AtMs < PatienceMs)
            {
                return false;
            }

            _open.RemoveFirst();
            oldest.HangUp();
            return true;
        }
    }

    private sealed class Begun : IDisposable
    {
        private readonly Handshakes _all;

        public Begun(Handshakes all, Action hangUp) => (_all, HangUp, Place) = (all, hangUp, new LinkedListNode<Begun>(this));

        public Action HangUp { get; }

        public LinkedListNode<Begun> Place { get; }

        public long AtMs { get; init; }

        public void Dispose()
        {
            lock (_all._gate)
            {
                Place.List?.Remove(Place);
            }
        }
    }
}
