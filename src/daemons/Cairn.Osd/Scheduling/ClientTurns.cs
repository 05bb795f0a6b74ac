using System.Diagnostics.CodeAnalysis;
using Cairn.Common;

namespace Cairn.Osd.Scheduling;

/// <summary>
/// Shares a shard's processor time fairly among its clients. Each round starts only a few requests of each client, so that one client's
/// single request does not wait behind another's many. A client whose requests take long to compute has to pause after them. The requests
/// of one client stay in order, and a client that is alone never waits.
/// </summary>
/// <remarks>This type is pure: it is told the time, in microseconds of one monotonic clock.</remarks>
/// <typeparam name="T">The type that represents a request.</typeparam>
internal sealed class ClientTurns<T>
{
    private const int RequestsPerRound = 32;

    /// <summary>The shard counts as shared for this long after requests of two different clients have followed each other.</summary>
    private const long SharedForUs = 1_000_000;

    /// <summary>With this factor, a client's costly requests get a quarter of the shard's time.</summary>
    private const int PauseFactor = 4;

    /// <summary>A shorter pause is postponed: timers are not that precise, and most clients never accumulate this much.</summary>
    private const long PauseMinUs = 4_000;

    private readonly Dictionary<EntityName, Account> _accounts = [];
    private readonly List<Account> _waiting = [];
    private Account? _last;
    private long _sharedUntilUs = long.MinValue;
    private long _round;

    /// <summary>The requests that wait for their turn.</summary>
    public IEnumerable<T> Waiting => _waiting.SelectMany(static a => a.Requests);

    /// <summary>Whether any request is waiting.</summary>
    public bool HasWaiting => _waiting.Count > 0;

    /// <summary>The earliest time at which a waiting request may begin, in a new round.</summary>
    public long NextAtUs => _waiting.Min(static a => a.BusyUntilUs) - PauseMinUs;

    /// <summary>Begins a round. Between two rounds the shard lets new requests come in.</summary>
    public void BeginRound() => _round++;

    /// <summary>Whether the time that requests take has to be told to <see cref="Charge"/>.</summary>
    public bool IsShared(long nowUs) => nowUs < _sharedUntilUs;

    /// <returns>False: the request waits here, until <see cref="TryTakeNext"/> gives it back.</returns>
    public bool TryBegin(EntityName client, T request, long nowUs)
    {
        Account? account = _last;
        if (account?.Client != client)
        {
            _sharedUntilUs = account is null ? _sharedUntilUs : nowUs + SharedForUs;
            if (!_accounts.TryGetValue(client, out account))
            {
                _accounts.Add(client, account = new Account(client));
            }

            _last = account;
        }

        if (account!.Requests.Count == 0)
        {
            if (!IsShared(nowUs) || TryTakeTurn(account, nowUs))
            {
                return true;
            }

            _waiting.Add(account);
        }

        account.Requests.Enqueue(request);
        return false;
    }

    /// <summary>Takes out a request whose turn has come.</summary>
    public bool TryTakeNext(long nowUs, [MaybeNullWhen(false)] out T request)
    {
        for (int i = 0; i < _waiting.Count; i++)
        {
            Account account = _waiting[i];
            if (TryTakeTurn(account, nowUs))
            {
                request = account.Requests.Dequeue();
                if (account.Requests.Count == 0)
                {
                    _waiting.RemoveAt(i);
                }

                return true;
            }
        }

        request = default;
        return false;
    }

    /// <summary>Notes that a request of the client has kept the shard busy for this time.</summary>
    public void Charge(EntityName client, long fromUs, long toUs)
    {
        if (_accounts.TryGetValue(client, out Account? account))
        {
            account.BusyUntilUs = Math.Max(account.BusyUntilUs, fromUs) + (PauseFactor * (toUs - fromUs));
        }
    }

    private bool TryTakeTurn(Account account, long nowUs)
    {
        if (account.Round != _round)
        {
            (account.Round, account.Begun) = (_round, 0);
        }

        if (account.Begun >= RequestsPerRound || account.BusyUntilUs - PauseMinUs > nowUs)
        {
            return false;
        }

        account.Begun++;
        return true;
    }

    private sealed class Account(EntityName client)
    {
        public EntityName Client => client;

        public Queue<T> Requests { get; } = new();

        public long BusyUntilUs { get; set; }

        public long Round { get; set; }

        /// <summary>How many requests it has begun in <see cref="Round"/>.</summary>
        public int Begun { get; set; }
    }
}
