using System.Net;

namespace Cairn.Hosting.Listening;

/// <summary>
/// Bounds the connections of peers that have not authenticated. A new one is always admitted: when there are too many,
/// the host with the most connections loses its oldest. No host can therefore lock out another by connecting and
/// sending nothing.
/// </summary>
public sealed class AnonymousConnectionPool(int max)
{
    private readonly Lock _gate = new();
    private readonly List<Slot> _slots = [];

    /// <summary>Registers a connection.</summary>
    /// <param name="close">Closes the connection. It is not called after the result has been disposed.</param>
    /// <returns>A registration to dispose when the connection has ended or authenticated.</returns>
    public IDisposable Add(EndPoint? remote, Action close)
    {
        Slot slot = new(this, (remote as IPEndPoint)?.Address, close);
        lock (_gate)
        {
            _slots.Add(slot);
            if (_slots.Count > max)
            {
                Slot victim = FindOldestOfBusiestHost();
                _slots.Remove(victim);
                victim.Close();
            }
        }

        return slot;
    }

    /// <summary>Returns the oldest connection of the host that has the most. The caller holds the lock.</summary>
    private Slot FindOldestOfBusiestHost()
    {
        IEnumerable<IEnumerable<Slot>> slotsByHost = _slots.GroupBy(static slot => slot.Host);
        IEnumerable<Slot> ofBusiestHost = slotsByHost.MaxBy(static slots => slots.Count())!;
        return ofBusiestHost.First();
    }

    private sealed class Slot(AnonymousConnectionPool pool, IPAddress? host, Action close) : IDisposable
    {
        public IPAddress? Host => host;

        public Action Close => close;

        public void Dispose()
        {
            lock (pool._gate)
            {
                pool._slots.Remove(this);
            }
        }
    }
}
