using System.Runtime.InteropServices;
using Cairn.Client;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// What the applications of a <see cref="LeaseWorkload"/> have seen, and the guarantees that it must satisfy.
/// </summary>
internal sealed class LeaseHistory
{
    private const string OneWriter = "conflicting holders never both write";

    private readonly List<Violation> _violations = [];
    private readonly List<Holder> _holders = [];
    private readonly List<Write> _writes = [];
    private readonly List<Watch> _watches = [];
    private readonly List<Notification> _notifications = [];
    private readonly HashSet<(string Name, long Sum)> _sums = [];

    /// <summary>The locks that someone has begun to break. Their holders find out only later.</summary>
    public HashSet<ulong> Broken { get; } = [];

    /// <summary>How often each object's counter may have been incremented.</summary>
    public Dictionary<string, int> Increments { get; } = [];

    public int Operations => _holders.Count + _writes.Count + _notifications.Count + _sums.Count;

    public void Fail(string property, string text) => _violations.Add(new(property, text));

    public Holder AddHolder(Holder holder)
    {
        bool Believes(Holder h) =>
            h.Process is { IsRunning: true, IsFrozen: false }
            && !h.Lock.Lost.IsCancellationRequested
            && !Broken.Contains(h.Lock.Id);
        if (Believes(holder) && _holders.Find(other => other.ConflictsWith(holder) && Believes(other)) is { } other)
        {
            Fail(
                "a holder gives up before its lease expires",
                $"{other.Lock.Id:x16} and {holder.Lock.Id:x16} both hold {holder.Name}"
            );
        }

        return Add(_holders, holder);
    }

    public Write AddWrite(Holder holder) => Add(_writes, new(_writes.Count, holder));

    public Watch AddWatch(ClientProcess process, string name, long nowUs) =>
        Add(_watches, new(_watches.Count, process, name, nowUs));

    public Notification AddNotification(string name, long nowUs, bool isFinal) =>
        Add(_notifications, new(_notifications.Count, name, nowUs, isFinal));

    public void AddSum(string name, long sum)
    {
        if (!_sums.Add((name, sum)))
        {
            Fail("each addition has its own result", $"{sum} was returned twice for {name}");
        }
    }

    /// <param name="id">The notification, or null for the signal that some may have been missed.</param>
    public void Deliver(Watch watch, int? id, long nowUs)
    {
        watch.LastMissedUs = id is null ? nowUs : watch.LastMissedUs;
        if (id is { } found && (!watch.Received.Add(found) || _notifications[found].Name != watch.Name))
        {
            Fail(
                "a notification is delivered once, to its object's watchers",
                $"watch {watch.Id} got notification {id}"
            );
        }
    }

    /// <param name="data">The IDs of the guarded writes, in the order in which they were applied.</param>
    public void CheckObject(string name, byte[] data, long counter)
    {
        List<Write> applied = [.. MemoryMarshal.Cast<byte, int>(data).ToArray().Select(id => _writes[id])];
        foreach (Write write in _writes.Where(w => w.Holder.Name == name))
        {
            int count = applied.Count(w => w == write),
                at = applied.IndexOf(write);
            bool IsLater(Holder other) =>
                other.ConflictsWith(write.Holder) && other.Lock.FencingToken > write.Holder.Lock.FencingToken;
            if (count > (write.IsRefused ? 0 : 1) || (count == 0 && write.Version is not null))
            {
                Fail(
                    "a guarded write is applied as reported",
                    $"write {write.Id} ({write.Version}) was applied {count} times"
                );
            }
            else if (
                (
                    _holders.Find(h => IsLater(h) && h.Lock.FencingToken < write.Version)
                    ?? applied.Take(at).Select(static w => w.Holder).FirstOrDefault(IsLater)
                ) is
                { } later
            )
            {
                Fail(
                    OneWriter,
                    $"{write.Holder.Lock.Id:x16} wrote to {name} after {later.Lock.Id:x16} had acquired the lock"
                );
            }
        }

        if (counter > Increments.GetValueOrDefault(name) || _sums.Any(s => s.Name == name && s.Sum > counter))
        {
            Fail(
                "an addition is applied once",
                $"the counter of {name} is {counter} after {Increments.GetValueOrDefault(name)} attempts"
            );
        }
    }

    public IEnumerable<Violation> Check()
    {
        foreach (Notification sent in _notifications.Where(static n => n.Result is not null))
        {
            int[] replied = [.. sent.Result!.Replies.Select(static r => BitConverter.ToInt32(r.Payload.Span))];
            foreach (Watch watch in _watches.Where(w => w.Name == sent.Name))
            {
                bool isExpected = watch.SinceUs < sent.SentUs && !watch.IsEnded && watch.Process.IsRunning;
                if (isExpected && !watch.Received.Contains(sent.Id) && watch.LastMissedUs < sent.SentUs)
                {
                    Fail(
                        "a notification is delivered or reported as missed",
                        $"watch {watch.Id} never learned of notification {sent.Id}"
                    );
                }
                else if (replied.Contains(watch.Id) ? !watch.Received.Contains(sent.Id) : isExpected && sent.IsFinal)
                {
                    Fail("the replies are those of the watchers", $"watch {watch.Id} and notification {sent.Id}");
                }
            }
        }

        return _violations;
    }

    private static T Add<T>(List<T> list, T item)
    {
        list.Add(item);
        return item;
    }

    /// <param name="SharedTag">Null for an exclusive lock.</param>
    internal sealed record Holder(ClientProcess Process, string Name, IObjectLock Lock, string? SharedTag)
    {
        public bool ConflictsWith(Holder other) =>
            Name == other.Name && (SharedTag is null || SharedTag != other.SharedTag);
    }

    internal sealed record Write(int Id, Holder Holder)
    {
        public ObjectVersion? Version { get; set; }

        public bool IsRefused { get; set; }
    }

    internal sealed record Watch(int Id, ClientProcess Process, string Name, long SinceUs)
    {
        public HashSet<int> Received { get; } = [];

        public long LastMissedUs { get; set; }

        public bool IsEnded { get; set; }
    }

    internal sealed record Notification(int Id, string Name, long SentUs, bool IsFinal)
    {
        public NotifyResult? Result { get; set; }
    }
}
