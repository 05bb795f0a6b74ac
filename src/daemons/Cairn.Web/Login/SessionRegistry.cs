using System.Security.Cryptography;
using Cairn.Web.Hosting;

namespace Cairn.Web.Login;

/// <summary>A browser that has logged in.</summary>
/// <param name="IsAdmitted">Whether the user still has the rights with which the session began.</param>
internal sealed record Session(WebUser User, UserAccount Account, long Started, Func<bool> IsAdmitted);

/// <summary>
/// The sessions. They are only in memory, so a restart logs everyone out. Every request checks its session.
/// </summary>
internal sealed class SessionRegistry(CairnAdmin gateway, WebGate gate, TimeProvider time, ILogger logger)
    : IAsyncDisposable
{
    /// <summary>
    /// The prefix keeps other hosts of the domain from setting the cookie. Browsers accept it only over HTTPS.
    /// </summary>
    public const string SecureCookie = "__Host-cairn-session";

    private const int MaxSessionsPerUser = 20;

    private static readonly TimeSpan Lifetime = TimeSpan.FromHours(12);

    private readonly Lock _lock = new();
    private readonly Dictionary<string, Session> _sessions = [];
    private readonly Dictionary<string, UserAccount> _accounts = [];

    public async Task<WebUser> LogInAsync(HttpContext context, string token)
    {
        using CancellationTokenSource limit = new(TimeSpan.FromSeconds(30), time);
        return Start(context, await gate.RedeemAsync(token, limit.Token), "a link", static () => true);
    }

    /// <param name="isStillMapped">Whether the provider's identity still belongs to this client.</param>
    public WebUser LogIn(HttpContext context, string user, string identity, Func<bool> isStillMapped) =>
        Start(context, gate.Admit(user), $"OpenID Connect as {identity}", isStillMapped);

    /// <returns>Null, which is the user from now on.</returns>
    public WebUser? LogOut(HttpContext context)
    {
        lock (_lock)
        {
            _sessions.Remove(GetId(context));
        }

        context.Response.Cookies.Delete(GetCookieName(context), GetCookieOptions(context));
        return null;
    }

    public Session? Find(HttpContext context)
    {
        lock (_lock)
        {
            return
                _sessions.TryGetValue(GetId(context), out Session? session)
                && (IsValid(session) || !_sessions.Remove(GetId(context)))
                ? session
                : null;
        }
    }

    public Session Require(HttpContext context) =>
        Find(context)
        ?? throw new AdminException(
            ErrorCode.TokenInvalid,
            "you are not logged in, or your session has ended; run 'cairn web login'"
        );

    /// <summary>
    /// Ends the sessions and jobs of users whose rights have changed, and closes the connections that nobody needs.
    /// </summary>
    public async Task RunAsync(CancellationToken stopping)
    {
        gate.Changed += EndRevoked;
        while (true)
        {
            await Task.Delay(TimeSpan.FromSeconds(1), time, stopping);
            EndRevoked();
            List<UserAccount> unused = [];
            lock (_lock)
            {
                HashSet<UserAccount> used = [.. _sessions.Values.Select(static s => s.Account)];
                foreach ((string name, UserAccount account) in _accounts)
                {
                    if (!used.Contains(account) && account.TryClose() && _accounts.Remove(name))
                    {
                        unused.Add(account);
                    }
                }
            }

            await Task.WhenAll(unused.Select(static account => account.DisposeAsync().AsTask()));
        }
    }

    public async ValueTask DisposeAsync()
    {
        UserAccount[] all;
        lock (_lock)
        {
            all = [.. _accounts.Values];
        }

        await Task.WhenAll(all.Select(static account => account.DisposeAsync().AsTask()));
    }

    private static string GetCookieName(HttpContext context) =>
        context.Request.IsHttps ? SecureCookie : "cairn-session";

    private static string GetId(HttpContext context) => context.Request.Cookies[GetCookieName(context)] ?? "";

    private static CookieOptions GetCookieOptions(HttpContext context) =>
        new()
        {
            HttpOnly = true,
            Secure = context.Request.IsHttps,
            SameSite = SameSiteMode.Strict,
        };

    private void EndRevoked()
    {
        lock (_lock)
        {
            _sessions.Where(s => !IsValid(s.Value)).ToList().ForEach(s => _sessions.Remove(s.Key));
            _accounts.Values.ToList().ForEach(static account => account.CancelRevokedJobs());
        }
    }

    private bool IsValid(Session session) => time.GetElapsedTime(session.Started) < Lifetime && session.IsAdmitted();

    private WebUser Start(HttpContext context, WebUser user, string method, Func<bool> isStillMapped)
    {
        string id = RandomNumberGenerator.GetHexString(64);
        lock (_lock)
        {
            _sessions.Remove(GetId(context));
            _sessions
                .Where(s => s.Value.User.Name == user.Name)
                .OrderByDescending(static s => s.Value.Started)
                .Skip(MaxSessionsPerUser - 1)
                .ToList()
                .ForEach(s => _sessions.Remove(s.Key));
            UserAccount account = _accounts.GetValueOrDefault(user.Name)
                ?? (_accounts[user.Name] = new(gateway.ActAs(user.Name), time));
            _sessions.Add(id, new(user, account, time.GetTimestamp(), () => gate.IsAdmitted(user) && isStillMapped()));
        }

        context.Response.Cookies.Append(GetCookieName(context), id, GetCookieOptions(context));
        logger.LoggedIn(user.Name, context.Connection.RemoteIpAddress?.ToString(), method);
        return user;
    }
}
