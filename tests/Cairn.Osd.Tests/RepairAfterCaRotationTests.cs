using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Certificates;
using Cairn.Hosting.Options;
using Cairn.Osd.Commands;
using Cairn.Security;

namespace Cairn.Osd.Tests;

public sealed class RepairAfterCaRotationTests : IDisposable
{
    private readonly DirectoryInfo _root = Directory.CreateTempSubdirectory("cairn-repair-");

    public void Dispose() => _root.Delete(recursive: true);

    [Fact]
    public async Task The_safety_check_before_truncating_the_WAL_uses_the_renewed_certificate()
    {
        TimeProvider time = TimeProvider.System;
        Guid fsid = Guid.NewGuid();
        EntityName name = EntityName.Osd(0);
        string tls = _root.CreateSubdirectory("tls").FullName;
        string data = _root.CreateSubdirectory("osd.0").FullName;
        using ClusterCa oldCa = ClusterCa.Create(tls, fsid, time);
        oldCa.Issue(tls, name, time);
        using ClusterCa newCa = ClusterCa.CreateSuccessor(tls, fsid, number: 1, time);
        using EntityIdentity identity = EntityIdentity.Load(tls, name, data);
        using X509Certificate2 renewed = newCa.Reissue(identity.Certificate, time);
        TrustedCas trusted = new(3, [newCa.Certificate]);
        identity.Update(renewed, trusted);
        await File.WriteAllTextAsync(Path.Combine(tls, TrustedCas.FileName), trusted.ToPem());
        string path = Path.Combine(_root.FullName, "cairn.conf");
        await File.WriteAllTextAsync(
            path,
            $"""
            [global]
            fsid = {fsid}
            mon_host = 127.0.0.1:1
            rados_mon_op_timeout = 100ms
            tls_dir = {tls}
            osd_data = {data}
            """
        );
        CairnConfig config = KnownOptions.LoadConfig(path, "osd.0");

        Exception failure = await Assert.ThrowsAnyAsync<Exception>(() =>
            StoreCommands.ThrowIfUnsafeToDiscardAsync(config, StoreCommands.TruncationForceHint, default)
        );

        // The check has accepted the certificate, and fails only because no monitor is running.
        ErrorAssert.Is(ErrorCode.PgUnavailable, failure);
    }
}
