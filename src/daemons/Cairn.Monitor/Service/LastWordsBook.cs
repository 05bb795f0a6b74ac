using System.Collections.Immutable;
using System.Globalization;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Membership;
using Cairn.Monitor.State.Health;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>
/// The reasons that daemons gave when they ended. Every monitor is told and keeps them in memory, so the next leader knows them too.
/// </summary>
internal sealed class LastWordsBook(StateFeed feed, MemberDirectory members, TimeProvider time)
{
    private const int ReasonLengthMax = 1000;

    /// <summary>Within this time a monitor has ended, and the leader has noticed.</summary>
    private static readonly TimeSpan EndingMax = TimeSpan.FromSeconds(30);

    private ImmutableSortedDictionary<string, LastWord> _words = ImmutableSortedDictionary.Create<string, LastWord>(StringComparer.Ordinal);

    /// <summary>The last words by daemon, such as "osd.3".</summary>
    public IReadOnlyDictionary<string, LastWord> Words => Volatile.Read(ref _words);

    /// <exception cref="RpcException">PermissionDenied: it is no daemon of this cluster.</exception>
    public void Add(EntityName daemon, string reason)
    {
        if (!IsOurs(daemon))
        {
            throw new RpcException(new Status(StatusCode.PermissionDenied, $"{daemon} is no daemon of this cluster"));
        }

        string told = reason.Length > ReasonLengthMax ? reason[..ReasonLengthMax] : reason;
        LastWord word = new(told, feed.State.Epoch, time.GetUtcNow().ToUnixTimeMilliseconds());
        ImmutableInterlocked.Update(
            ref _words, static (words, added) => words.SetItem(added.Name, added.Word), (Name: daemon.ToString(), Word: word));
    }

    /// <summary>
    /// Forgets monitors' last words once all are back in the quorum. Recent ones stay: that monitor may still be ending, and is not missed
    /// yet.
    /// </summary>
    public void ForgetMonitors()
    {
        long before = (time.GetUtcNow() - EndingMax).ToUnixTimeMilliseconds();
        ImmutableInterlocked.Update(
            ref _words,
            static (words, until) => words.RemoveRange(
                words.Where(w => w.Key.StartsWith("mon.", StringComparison.Ordinal) && w.Value.AtUnixMs < until).Select(static w => w.Key)),
            before);
    }

    private bool IsOurs(EntityName daemon) => daemon.Type switch
    {
        EntityType.Osd => int.TryParse(daemon.Id, NumberStyles.None, CultureInfo.InvariantCulture, out int id)
            && feed.State.Map?.Osd(new OsdId(id)) is not null,
        EntityType.Monitor => members.IsKnown(daemon),
        _ => false,
    };
}
