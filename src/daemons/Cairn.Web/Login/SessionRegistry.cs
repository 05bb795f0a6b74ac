using System.Runtime.InteropServices;
using System.Security.Cryptography;
using Cairn.Common;
using Cairn.Web.Hosting;

namespace Cairn.Web.Login;

/// <summary>A browser that has logged in.</summary>
/// <param name="Key">The <see cref="BrowserKey"/> that every request must have.</param>
/// <param name="HasSameRights">Whether the user still has the rights with which the session began.</param>
internal sealed record Session(WebUser User, string Key, UserAccount Account, long Started, Func<bool> HasSameRights)
{
    /// <summary>Whether the session and its actions can continue.</summary>
    public bool IsAdmitted() => !Account.IsRevoked && HasSameRights();
}

/// <summary>A single sign-on that is in progress. Only the browser stores it, in encrypted form.</summary>
/// <param name="Key">The <see cref="BrowserKey"/> for the session.</param>
internal sealed record LoginAttempt(string Key, string Nonce, DateTimeOffset Started);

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
    private const int IdLength = 64;

    private static readonly TimeSpan Lifetime = TimeSpan.FromHours(12);
    private static readonly TimeSpan RedeemTimeout = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan CheckInterval = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();
    private readonly Dictionary<string, Session> _sessions = [];
    private readonly List<UserAccount> _accounts = [];

    /// <summary>Starts a session for the bearer of a login link.</summary>
    public async Task<WebUser> LogInAsync(HttpContext context, string token)
    {
        string? key = BrowserKey.Read(context.Request);
        Invariant.Require(key is not null, "a change without the console's header has been refused");

        using CancellationTokenSource limit = new(RedeemTimeout, time);
        WebUser user = await gate.RedeemAsync(token, limit.Token);
        return Start(context, user, key, "a link", isStillMapped: static () => true);
    }

    /// <summary>Starts a session for a user whom the OpenID Connect provider has authenticated.</summary>
    /// <param name="isStillMapped">Whether the provider's identity still belongs to this client.</param>
    public void LogIn(HttpContext context, LoginAttempt attempt, string user, string identity, Func<bool> isStillMapped)
    {
        WebUser admitted = gate.Admit(user, attempt.Nonce, attempt.Started);
        Start(context, admitted, attempt.Key, $"OpenID Connect as {identity}", isStillMapped);
    }

    public void LogOut(HttpContext context)
    {
        lock (_lock)
        {
            _sessions.Remove(FindId(context, BrowserKey.Read(context.Request)));
        }

        context.Response.Cookies.Delete(GetCookieName(context), GetCookieOptions(context));
    }

    /// <summary>Returns the request's session, or null. A session that is no longer valid is removed.</summary>
    public Session? Find(HttpContext context)
    {
        lock (_lock)
        {
            string id = FindId(context, BrowserKey.Read(context.Request));
            if (!_sessions.TryGetValue(id, out Session? session))
            {
                return null;
            }

            if (!IsValid(session))
            {
                _sessions.Remove(id);
                return null;
            }

            return session;
        }
    }

    /// <summary>Returns the request's session, and throws if there is no valid one.</summary>
    public Session Require(HttpContext context) =>
        Find(context)
        ?? throw new AdminException(
            ErrorCode.TokenInvalid,
            "you are not logged in, or your session has ended; run 'cairn web login'"
        );

    /// <summary>
    /// Ends the sessions and actions of users whose rights have changed, and closes the connections that nobody needs.
    /// </summary>
    public async Task RunAsync(CancellationToken stopping)
    {
        gate.Changed += EndRevoked;
        Task confirming = Task.CompletedTask;
        while (true)
        {
            await Task.Delay(CheckInterval, time, stopping);
            EndRevoked();

            // The monitors may be slow to answer, which must not delay the other checks.
            if (confirming.IsCompleted)
            {
                await confirming;
                confirming = ConfirmLoginsAsync(stopping);
            }

            List<UserAccount> unused = RemoveUnusedAccounts();
            await Task.WhenAll(unused.Select(static account => account.DisposeAsync().AsTask()));
        }
    }

    public async ValueTask DisposeAsync()
    {
        UserAccount[] all;
        lock (_lock)
        {
            all = [.. _accounts];
        }

        await Task.WhenAll(all.Select(static account => account.DisposeAsync().AsTask()));
    }

    private static string GetCookieName(HttpContext context) =>
        context.Request.IsHttps ? SecureCookie : "cairn-session";

    /// <summary>
    /// Returns the values of all cookies with the session cookie's name. The framework's parser would return only one,
    /// which another service of the host may have set.
    /// </summary>
    private static IEnumerable<string> ReadCookies(HttpContext context)
    {
        string prefix = $"{GetCookieName(context)}=";
        string header = string.Join(';', context.Request.Headers.Cookie.ToArray());
        return header
            .Split(';', StringSplitOptions.TrimEntries)
            .Where(cookie => cookie.StartsWith(prefix, StringComparison.Ordinal))
            .Select(cookie => cookie[prefix.Length..]);
    }

    private static bool HasKey(Session session, string? key) =>
        CryptographicOperations.FixedTimeEquals(
            MemoryMarshal.AsBytes(session.Key.AsSpan()),
            MemoryMarshal.AsBytes(key.AsSpan())
        );

    private static CookieOptions GetCookieOptions(HttpContext context) =>
        new()
        {
            HttpOnly = true,
            Secure = context.Request.IsHttps,
            SameSite = SameSiteMode.Strict,
        };

    /// <summary>
    /// Returns the ID of the session that has this key and one of the request's cookies, or an empty string. The caller
    /// holds the lock.
    /// </summary>
    private string FindId(HttpContext context, string? key)
    {
        foreach (string id in ReadCookies(context))
        {
            Session? session = _sessions.GetValueOrDefault(id);
            if (session is not null && HasKey(session, key))
            {
                return id;
            }
        }

        return "";
    }

    /// <summary>
    /// Asks the monitors whether the keys behind the sessions are still valid. The maps say that too, but a thief can make
    /// the console fall behind with those.
    /// </summary>
    private Task ConfirmLoginsAsync(CancellationToken stopping)
    {
        // An account whose sessions have logged out can still be running actions.
        UserAccount[] accounts;
        lock (_lock)
        {
            accounts = [.. _accounts];
        }

        return Task.WhenAll(accounts.Select(account => account.ConfirmLoginAsync(stopping)));
    }

    private void EndRevoked()
    {
        lock (_lock)
        {
            string[] ended = [.. _sessions.Where(entry => !IsValid(entry.Value)).Select(static entry => entry.Key)];
            foreach (string id in ended)
            {
                _sessions.Remove(id);
            }

            foreach (UserAccount account in _accounts.ToList())
            {
                account.CancelRevokedActions();
            }
        }
    }

    /// <summary>Removes the accounts that have no session, call or action. The caller disposes of them.</summary>
    private List<UserAccount> RemoveUnusedAccounts()
    {
        List<UserAccount> unused = [];
        lock (_lock)
        {
            HashSet<UserAccount> withSession = [.. _sessions.Values.Select(static session => session.Account)];
            foreach (UserAccount account in _accounts.ToList())
            {
                if (withSession.Contains(account))
                {
                    continue;
                }

                // Closing fails while a call or an action is in progress.
                if (account.TryClose())
                {
                    _accounts.Remove(account);
                    unused.Add(account);
                }
            }
        }

        return unused;
    }

    private bool IsValid(Session session) => time.GetElapsedTime(session.Started) < Lifetime && session.IsAdmitted();

    private WebUser Start(HttpContext context, WebUser user, string key, string method, Func<bool> isStillMapped)
    {
        string id = RandomNumberGenerator.GetHexString(IdLength);
        lock (_lock)
        {
            // The new session replaces any that this browser already has.
            _sessions.Remove(FindId(context, key));
            MakeRoomForSession(user.Name);

            UserAccount account = GetOrAddAccount(user);
            Session session = new(user, key, account, time.GetTimestamp(), () =>
                gate.IsAdmitted(user) && isStillMapped()
            );
            _sessions.Add(id, session);
        }

        context.Response.Cookies.Append(GetCookieName(context), id, GetCookieOptions(context));
        logger.LoggedIn(user.Name, context.Connection.RemoteIpAddress?.ToString(), method);
        return user;
    }

    /// <summary>Ends a user's oldest sessions, until one more is within the limit. The caller holds the lock.</summary>
    private void MakeRoomForSession(string user)
    {
        List<KeyValuePair<string, Session>> newestFirst = _sessions
            .Where(entry => entry.Value.User.Name == user)
            .OrderByDescending(static entry => entry.Value.Started)
            .ToList();
        foreach ((string id, _) in newestFirst.Skip(MaxSessionsPerUser - 1))
        {
            _sessions.Remove(id);
        }
    }

    /// <summary>
    /// Returns the account that the sessions of a user share if the same key has signed their links. The caller holds the
    /// lock.
    /// </summary>
    private UserAccount GetOrAddAccount(WebUser user)
    {
        UserAccount? account = _accounts.Find(account => !account.IsRevoked && account.User.HasSameNameAndSigner(user));
        if (account is null)
        {
            account = new UserAccount(user, gateway.ActAs(user));
            _accounts.Add(account);
        }

        return account;
    }
}
