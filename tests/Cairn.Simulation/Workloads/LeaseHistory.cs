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

    /// <summary>
    /// Records that a lock was acquired, and checks that no conflicting holder still believes that it has it.
    /// </summary>
    public void AddHolder(Holder holder)
    {
        if (BelievesItHolds(holder))
        {
            Holder? rival = _holders.Find(other => other.ConflictsWith(holder) && BelievesItHolds(other));
            if (rival is not null)
            {
                Fail(
                    "a holder gives up before its lease expires",
                    $"{rival.Lock.Id:x16} and {holder.Lock.Id:x16} both hold {holder.Name}"
                );
            }
        }

        _holders.Add(holder);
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
        if (id is null)
        {
            watch.LastMissedUs = nowUs;
            return;
        }

        bool isNew = watch.Received.Add(id.Value);
        if (!isNew || _notifications[id.Value].Name != watch.Name)
        {
            Fail(
                "a notification is delivered once, to its object's watchers",
                $"watch {watch.Id} got notification {id}"
            );
        }
    }

    /// <summary>Checks the final content and counter of an object against the replies that its writers got.</summary>
    /// <param name="data">The IDs of the guarded writes, in the order in which they were applied.</param>
    public void CheckObject(string name, byte[] data, long counter)
    {
        int[] appliedIds = MemoryMarshal.Cast<byte, int>(data).ToArray();
        List<Write> applied = [.. appliedIds.Select(id => _writes[id])];
        foreach (Write write in _writes.Where(w => w.Holder.Name == name))
        {
            CheckWrite(write, applied);
        }

        int attempts = Increments.GetValueOrDefault(name);
        bool hasLostAddition = _sums.Any(s => s.Name == name && s.Sum > counter);
        if (counter > attempts || hasLostAddition)
        {
            Fail("an addition is applied once", $"the counter of {name} is {counter} after {attempts} attempts");
        }
    }

    public IEnumerable<Violation> Check()
    {
        foreach (Notification sent in _notifications.Where(static n => n.Result is not null))
        {
            int[] repliedWatchIds = [.. sent.Result!.Replies.Select(static r => BitConverter.ToInt32(r.Payload.Span))];
            foreach (Watch watch in _watches.Where(w => w.Name == sent.Name))
            {
                CheckDelivery(sent, watch, hasReplied: repliedWatchIds.Contains(watch.Id));
            }
        }

        return _violations;
    }

    /// <summary>
    /// Whether the holder is running and not frozen, has not been notified of a lost lease, and has a lock that no one
    /// has begun to break.
    /// </summary>
    private bool BelievesItHolds(Holder holder)
    {
        bool isAwake = holder.Process.IsRunning && !holder.Process.IsFrozen;
        return isAwake && !holder.Lock.Lost.IsCancellationRequested && !Broken.Contains(holder.Lock.Id);
    }

    private void CheckWrite(Write write, List<Write> applied)
    {
        int count = applied.Count(w => w == write);
        int maxCount = write.IsRefused ? 0 : 1;
        bool isLost = count == 0 && write.Version is not null;
        if (count > maxCount || isLost)
        {
            Fail(
                "a guarded write is applied as reported",
                $"write {write.Id} ({write.Version}) was applied {count} times"
            );
            return;
        }

        Holder? successor = FindSuccessorBefore(write, applied);
        if (successor is not null)
        {
            Fail(
                OneWriter,
                $"{write.Holder.Lock.Id:x16} wrote to {write.Holder.Name} "
                    + $"after {successor.Lock.Id:x16} had acquired the lock"
            );
        }
    }

    /// <summary>
    /// Finds a holder that had taken the lock from the writer before the write was applied. Either its fencing token is
    /// older than the write's version, or one of its own writes was applied first.
    /// </summary>
    private Holder? FindSuccessorBefore(Write write, List<Write> applied)
    {
        if (write.Version is not null)
        {
            ObjectVersion version = write.Version.Value;
            Holder? successor = _holders.Find(h => h.Succeeds(write.Holder) && h.Lock.FencingToken < version);
            if (successor is not null)
            {
                return successor;
            }
        }

        int position = applied.IndexOf(write);
        for (int i = 0; i < position; i++)
        {
            if (applied[i].Holder.Succeeds(write.Holder))
            {
                return applied[i].Holder;
            }
        }

        return null;
    }

    private void CheckDelivery(Notification sent, Watch watch, bool hasReplied)
    {
        bool isExpected = watch.SinceUs < sent.SentUs && !watch.IsEnded && watch.Process.IsRunning;
        bool isReceived = watch.Received.Contains(sent.Id);
        if (isExpected && !isReceived && watch.LastMissedUs < sent.SentUs)
        {
            Fail(
                "a notification is delivered or reported as missed",
                $"watch {watch.Id} never learned of notification {sent.Id}"
            );
            return;
        }

        bool hasSpuriousReply = hasReplied && !isReceived;
        bool lacksFinalReply = !hasReplied && isExpected && sent.IsFinal;
        if (hasSpuriousReply || lacksFinalReply)
        {
            Fail("the replies are those of the watchers", $"watch {watch.Id} and notification {sent.Id}");
        }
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

        /// <summary>Whether this holder conflicts with the other one, and acquired the lock later.</summary>
        public bool Succeeds(Holder other) => ConflictsWith(other) && Lock.FencingToken > other.Lock.FencingToken;
    }

    internal sealed record Write(int Id, Holder Holder)
    {
        /// <summary>The version in the reply, or null if the write was not acknowledged.</summary>
        public ObjectVersion? Version { get; set; }

        public bool IsRefused { get; set; }
    }

    internal sealed record Watch(int Id, ClientProcess Process, string Name, long SinceUs)
    {
        public HashSet<int> Received { get; } = [];

        public long LastMissedUs { get; set; }

        public bool IsEnded { get; set; }
    }

    /// <param name="IsFinal">Whether it was sent at the end of the run, when every live watcher must reply.</param>
    internal sealed record Notification(int Id, string Name, long SentUs, bool IsFinal)
    {
        public NotifyResult? Result { get; set; }
    }
}
