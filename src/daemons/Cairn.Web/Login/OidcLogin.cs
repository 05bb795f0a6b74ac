using System.Globalization;
using System.Security.Claims;
using System.Security.Cryptography;
using System.Text.Json;
using Cairn.Common;
using Cairn.Messaging.ControlPlane;
using Cairn.Web.Api;
using Cairn.Web.Hosting;
using Microsoft.AspNetCore.Authentication;
using Microsoft.AspNetCore.Authentication.OpenIdConnect;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.IdentityModel.Protocols.OpenIdConnect;

namespace Cairn.Web.Login;

/// <summary>The file given with <c>--oidc</c>.</summary>
/// <param name="Users">The client for each value of the claim. Nobody else can log in.</param>
internal sealed record OidcSettings(
    string Issuer,
    string ClientId,
    string ClientSecret,
    IReadOnlyDictionary<string, string> Users,
    string Claim = "email"
);

/// <summary>
/// Logs users in with the framework's OpenID Connect handler, using the authorization code flow with PKCE.
/// </summary>
internal sealed class OidcLogin
{
    private const string Scheme = "oidc";
    private const int MaxFailureLength = 300;
    private const int NonceLength = 24;

    // These are the items of the state that the provider returns to the callback.
    private const string KeyItem = "key";
    private const string NonceItem = "nonce";
    private const string StartedItem = "started";

    private static readonly TimeSpan RereadInterval = TimeSpan.FromSeconds(1);

    private readonly string _path;
    private readonly SessionRegistry _sessions;
    private readonly TimeProvider _time;
    private readonly ILogger _logger;
    private readonly OidcSettings _settings;
    private readonly LogThrottle _failureLogThrottle = new();
    private readonly Lock _lock = new();
    private IReadOnlyDictionary<string, string> _users;
    private long _lastReadAt;

    /// <summary>Why the last attempt to read the file failed, or null.</summary>
    private string? _lastReadProblem;

    public OidcLogin(string path, SessionRegistry sessions, TimeProvider time, ILogger logger)
    {
        _path = path;
        _sessions = sessions;
        _time = time;
        _logger = logger;
        _settings = Read(path);
        _users = _settings.Users;
    }

    public void Register(WebApplicationBuilder builder)
    {
        // Anyone can cause failed logins, so only ShowFailureAsync logs them, at a limited rate.
        builder.Logging.AddFilter("Microsoft.AspNetCore.Authentication", LogLevel.None);

        // The only scheme would otherwise be asked to authenticate every request.
        AppContext.SetSwitch("Microsoft.AspNetCore.Authentication.SuppressAutoDefaultScheme", true);
        AuthenticationBuilder authentication = builder.Services.AddSingleton(_time).AddAuthentication();

        // The keys protect only logins in progress, so they are not stored.
        builder.Services.AddSingleton<IDataProtectionProvider>(new EphemeralDataProtectionProvider());
        ServiceDescriptor keyLoader = builder.Services.Single(static service =>
            service.ImplementationType?.Name == "DataProtectionHostedService"
        );
        builder.Services.Remove(keyLoader);

        authentication.AddOpenIdConnect(Scheme, Configure);
    }

    public void AddTo(WebApplication server)
    {
        server.Use(ShowFailureAsync);
        server.UseAuthentication();
        server.Use(StartLoginAsync);
    }

    /// <summary>
    /// Configures the framework's handler for the authorization code flow with the provider from the settings.
    /// </summary>
    private void Configure(OpenIdConnectOptions options)
    {
        options.Authority = _settings.Issuer;
        options.ClientId = _settings.ClientId;
        options.ClientSecret = _settings.ClientSecret;
        options.ResponseType = "code";
        options.ResponseMode = "query";
        options.CallbackPath = "/oidc/callback";

        // The handler never signs anyone in, because OnTicketReceivedAsync starts the session instead.
        options.SignInScheme = "unused";
        options.MapInboundClaims = false;
        options.GetClaimsFromUserInfoEndpoint = true;
        options.RemoteSignOutPath = null;
        options.SignedOutCallbackPath = null;
        options.RequireHttpsMetadata = !new Uri(_settings.Issuer).IsLoopback;
        options.BackchannelTimeout = TimeSpan.FromSeconds(10);

        // All claims are mapped, because the settings can name any of them as the identity.
        options.Scope.Add("email");
        options.ClaimActions.Clear();
        options.ClaimActions.MapAll();

        // These cookies must come back with the provider's redirect, which is a request from another site.
        foreach (CookieBuilder cookie in new[] { options.NonceCookie, options.CorrelationCookie })
        {
            cookie.SameSite = SameSiteMode.Lax;
            cookie.SecurePolicy = CookieSecurePolicy.SameAsRequest;
        }

        options.Events.OnTokenValidated = OnTokenValidatedAsync;
        options.Events.OnUserInformationReceived = OnUserInformationReceivedAsync;
        options.Events.OnTicketReceived = OnTicketReceivedAsync;
    }

    private Task OnTokenValidatedAsync(TokenValidatedContext context)
    {
        // The handler relies on TLS alone for a token from the token endpoint, if it has no signature.
        if (string.IsNullOrEmpty(context.SecurityToken.RawSignature))
        {
            throw new LoginException(LoginException.Claims, "the provider has not signed the ID token");
        }

        JsonElement claims = JsonElement.Parse(context.SecurityToken.Payload.SerializeToJson());
        RequireAddressWithVerification(claims);
        return Task.CompletedTask;
    }

    private Task OnUserInformationReceivedAsync(UserInformationReceivedContext context)
    {
        RequireAddressWithVerification(context.User.RootElement);
        return Task.CompletedTask;
    }

    private Task OnTicketReceivedAsync(TicketReceivedContext context)
    {
        context.HandleResponse();
        LogIn(context.HttpContext, ReadAttempt(context.Properties!), context.Principal!);
        return Task.CompletedTask;
    }

    private Task StartLoginAsync(HttpContext context, RequestDelegate next)
    {
        if (context.Request.Path != "/oidc/login")
        {
            return next(context);
        }

        // Only the login page may start a login. Otherwise another site could choose the key of the user's session.
        string? key = BrowserKey.Parse(context.Request.Query["key"]);
        if (key is null || BrowserKey.IsFromElsewhere(context.Request))
        {
            context.Response.Redirect("/");
            return Task.CompletedTask;
        }

        AuthenticationProperties state = new() { RedirectUri = "/" };
        state.Items[KeyItem] = key;
        state.Items[NonceItem] = RandomNumberGenerator.GetHexString(NonceLength);
        state.Items[StartedItem] = _time.GetUtcNow().ToString("O", CultureInfo.InvariantCulture);
        return context.ChallengeAsync(Scheme, state);
    }

    /// <summary>Reads what <see cref="StartLoginAsync"/> has stored. The handler has authenticated it.</summary>
    private static LoginAttempt ReadAttempt(AuthenticationProperties state)
    {
        DateTimeOffset started = DateTimeOffset.Parse(state.Items[StartedItem]!, CultureInfo.InvariantCulture);
        return new LoginAttempt(state.Items[KeyItem]!, state.Items[NonceItem]!, started);
    }

    private async Task ShowFailureAsync(HttpContext context, RequestDelegate next)
    {
        try
        {
            await next(context);
        }
        catch (Exception e) when (context.Request.Path.StartsWithSegments("/oidc") && !context.Response.HasStarted)
        {
            Exception cause = e.GetBaseException();
            if (_failureLogThrottle.ShouldLog(_time))
            {
                _logger.Failed(
                    "log a user in with OpenID Connect",
                    PrintableText.Truncate(cause.Message, MaxFailureLength)
                );
            }

            // The front end has a fixed text for each code, because anyone can put any text into a link or a cookie.
            context.Response.Redirect($"/#login-error={GetFailureCode(cause)}");
        }
    }

    private static string GetFailureCode(Exception cause) =>
        cause switch
        {
            LoginException failure => failure.Code,
            AdminException { Reason: ErrorCode.TokenInvalid } => LoginException.Expired,
            AdminException { Reason: ErrorCode.PermissionDenied } => LoginException.Denied,
            AuthenticationFailureException or OpenIdConnectProtocolException => LoginException.Refused,
            _ => LoginException.Failed,
        };

    private static OidcSettings Read(string path)
    {
        try
        {
            byte[] json = File.ReadAllBytes(path);
            OidcSettings? settings = JsonSerializer.Deserialize(json, WebJsonContext.Default.OidcSettings);
            if (settings is null || !IsValid(settings))
            {
                throw new JsonException(
                    "expected an HTTPS URL as the issuer, a client ID, and client.NAME for each user"
                );
            }

            return settings;
        }
        catch (Exception e) when (e is JsonException or IOException or UnauthorizedAccessException)
        {
            throw new AdminException(ErrorCode.InvalidArgument, $"cannot use {path}: {e.Message}");
        }
    }

    private static bool IsValid(OidcSettings settings) =>
        IsSecureIssuer(settings.Issuer) && settings.ClientId.Length > 0 && settings.Users.Values.All(IsClientName);

    private static bool IsSecureIssuer(string url)
    {
        if (!Uri.TryCreate(url, UriKind.Absolute, out Uri? issuer))
        {
            return false;
        }

        return issuer.Scheme == "https" || (issuer.Scheme == "http" && issuer.IsLoopback);
    }

    private static bool IsClientName(string user) =>
        EntityName.TryParse(user, out EntityName name) && name.Type == EntityType.Client;

    /// <summary>
    /// The claims of the ID token and of the user information are merged, so one of them must not vouch for an address
    /// that only the other names.
    /// </summary>
    private void RequireAddressWithVerification(JsonElement claims)
    {
        if (_settings.Claim != "email" || !claims.TryGetProperty("email_verified", out _))
        {
            return;
        }

        if (!claims.TryGetProperty("email", out JsonElement address) || address.ValueKind != JsonValueKind.String)
        {
            throw new LoginException(
                LoginException.Claims,
                "the provider has sent 'email_verified' without the address"
            );
        }
    }

    /// <summary>
    /// Starts a session for the person whom the provider has authenticated, as the client that the settings map that
    /// identity to.
    /// </summary>
    private void LogIn(HttpContext context, LoginAttempt attempt, ClaimsPrincipal principal)
    {
        string[] identities = [.. principal.FindAll(_settings.Claim).Select(static claim => claim.Value).Distinct()];
        if (identities.Length != 1)
        {
            throw new LoginException(
                LoginException.Claims,
                $"the provider did not send exactly one claim '{_settings.Claim}'"
            );
        }

        // At many providers, anyone can enter any address, so only a verified address identifies a person.
        string identity = identities[0];
        if (_settings.Claim == "email" && !IsEmailVerified(principal))
        {
            throw new LoginException(
                LoginException.Unverified,
                $"the provider has not verified the address {identity}"
            );
        }

        string user = FindUser(identity)
            ?? throw new LoginException(LoginException.Unlisted, $"{identity} is not among the console's users");

        // The session ends if the identity is later removed from the settings, or mapped to another client.
        _sessions.LogIn(context, attempt, user, PrintableText.Sanitize(identity), isStillMapped: () =>
            FindUser(identity) == user
        );
        context.Response.Redirect("/");
    }

    /// <summary>Whether there is at least one claim "email_verified", and all of them are true.</summary>
    private static bool IsEmailVerified(ClaimsPrincipal principal)
    {
        string[] values = [.. principal.FindAll("email_verified").Select(static claim => claim.Value)];
        return values.Length > 0 && values.All(static value => value.ToUpperInvariant() == "TRUE");
    }

    /// <summary>
    /// Returns the client that an identity logs in as, or null. The users are read again every second, so that removing
    /// one ends the sessions.
    /// </summary>
    private string? FindUser(string identity)
    {
        lock (_lock)
        {
            if (_time.GetElapsedTime(_lastReadAt) > RereadInterval)
            {
                ReloadUsers();
            }

            return _users.GetValueOrDefault(identity);
        }
    }

    /// <summary>Reads the users from the file. An unusable file admits nobody. The caller holds the lock.</summary>
    private void ReloadUsers()
    {
        try
        {
            _users = Read(_path).Users;
            _lastReadProblem = null;
        }
        catch (AdminException e)
        {
            if (_lastReadProblem != e.Message)
            {
                _logger.Failed("read the users of OpenID Connect", e.Message);
            }

            _users = new Dictionary<string, string>();
            _lastReadProblem = e.Message;
        }

        _lastReadAt = _time.GetTimestamp();
    }
}
