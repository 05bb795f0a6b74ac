using Cairn.Backups.Buckets;
using Cairn.Buckets.Index;

namespace Cairn.S3.Tests;

/// <summary>Applies the copier's plans to a model of a key, while the source changes and copies are interrupted.</summary>
public sealed class CopyPlanTests
{
    private const string Source = "source";
    private const long NowMs = 1_000_000;

    private static readonly CopyRules Rules = new()
    {
        Source = Source,
        Place = CopyPlan.GetPlace(prefix: "", "a/key"),
        ReplacesNullVersion = true,
        HasMarkerOrigins = true,
        NowMs = NowMs,
    };

    [Theory]
    [InlineData(true, true)]
    [InlineData(true, false)]
    [InlineData(false, false)]
    public void Interrupted_copies_converge_and_destroy_only_what_the_source_has_deleted(
        bool isCairn,
        bool replacesNull
    )
    {
        for (int seed = 0; seed < 840; seed++)
        {
            Random random = new(seed);
            CopyRules rules = Rules with
            {
                KeepsRemoved = seed % 5 < 2,
                ReplacesNullVersion = replacesNull,
                HasMarkerOrigins = isCairn,
            };
            Model model = new(rules, random);
            for (int step = 0; step < 30; step++)
            {
                model.ChangeSource(mayLock: seed % 2 == 0);
                if (seed % 3 == 0 && random.Next(20) == 0)
                {
                    model.WriteDestination();
                }

                if (seed % 7 < 3)
                {
                    model.BackUpOrRestore();
                }

                bool isConfirmed = random.Next(10) == 0;
                if (random.Next(3) == 0)
                {
                    model.Copy(maxSteps: random.Next(3), isConfirmed);
                }
                else if (random.Next(2) == 0)
                {
                    model.Copy(int.MaxValue, isConfirmed);
                    model.RequireConverged(seed, isConfirmed);
                }
            }
        }
    }

    [Fact]
    public void A_version_that_a_listing_omits_needs_confirmation()
    {
        ObjectRecord original = new() { Id = "1" };
        ObjectRecord copy = new() { Id = "a", Origin = CopyPlan.CreateOrigin(original, Rules) };
        ObjectRecord locked = new()
        {
            Id = "b",
            LegalHold = true,
            Origin = CopyPlan.CreateOrigin(new() { Id = "2" }, Rules),
        };

        Assert.Equal(["1"], CopyPlan.Create([], [copy], Rules).AbsentIds);
        Assert.Equal(["2"], CopyPlan.Create([original], [copy, locked], Rules).AbsentIds);
        Assert.False(CopyPlan.Create([], [copy], Rules with { Source = "another source" }).HasWork);
    }

    [Theory]
    [InlineData("a", "a", null, false)]
    [InlineData("a", "A", null, false)]
    [InlineData("a", "b", null, true)]
    [InlineData("a", "b", "AES256", true)]
    [InlineData("a", "b", "aws:kms", false)]
    [InlineData("a", "z", null, false)]
    [InlineData("a", "b-5", null, false)]
    [InlineData("a-2", "b-5", null, false)]
    [InlineData("a-2", "b-2", null, true)]
    [InlineData("a-2", "b", null, true)]
    public void Another_digest_makes_a_copy_suspect_but_never_repeats_it(
        string originalEtag,
        string copyEtag,
        string? encryption,
        bool isSuspect
    )
    {
        ObjectRecord original = new() { Id = "1", Etag = originalEtag.Insert(0, new string('0', 31)) };
        ObjectRecord copy = new()
        {
            Id = "a",
            Etag = copyEtag.Insert(0, new string('0', 31)),
            Encryption = encryption is null ? null : new() { MasterKey = encryption },
            Origin = CopyPlan.CreateOrigin(original, Rules),
        };

        CopyPlan plan = CopyPlan.Create([original], [copy], Rules);

        Assert.Equal((isSuspect, false), (plan.Suspects.Count > 0, plan.HasWork));
    }

    [Theory]
    [InlineData("GOVERNANCE", 5, "GOVERNANCE", 9, "GOVERNANCE", 9)]
    [InlineData("GOVERNANCE", 9, "GOVERNANCE", 5, "GOVERNANCE", 9)]
    [InlineData("GOVERNANCE", 5, "COMPLIANCE", 5, "COMPLIANCE", 5)]
    [InlineData("COMPLIANCE", 5, "GOVERNANCE", 9, "COMPLIANCE", 5)]
    [InlineData("GOVERNANCE", 9, "COMPLIANCE", 5, "GOVERNANCE", 9)]
    [InlineData("GOVERNANCE", 5, "", 0, "GOVERNANCE", 5)]
    [InlineData("", 0, "COMPLIANCE", 1, "", 0)]
    public void A_retention_is_only_ever_strengthened(
        string copyMode,
        int copyTime,
        string originalMode,
        int originalTime,
        string expectedMode,
        int expectedTime
    )
    {
        ObjectRecord original = new() { RetentionMode = originalMode, RetainUntilMs = originalTime * NowMs };
        ObjectRecord copy = new()
        {
            RetentionMode = copyMode,
            RetainUntilMs = copyTime * NowMs,
            Origin = new(),
        };

        ObjectRecord result = CopyPlan.PlanUpdate(original, copy, NowMs) ?? copy;

        Assert.Equal((expectedMode, expectedTime * NowMs), (result.RetentionMode, result.RetainUntilMs));
    }

    /// <summary>The ETag of a version stands for its data.</summary>
    private sealed class Model(CopyRules rules, Random random)
    {
        private readonly List<ObjectRecord> _source = [];
        private readonly List<ObjectRecord> _destination = [];

        /// <summary>The data that a restore has taken from the source.</summary>
        private readonly HashSet<string> _lost = [];

        private List<ObjectRecord> _backup = [];
        private CopyRules _rules = rules;
        private int _clock;

        public void ChangeSource(bool mayLock)
        {
            int action = random.Next(6);
            if (action < 2 && _source.Count > 0)
            {
                _source.RemoveAt(random.Next(_source.Count));
                return;
            }

            _clock++;
            bool isNull = !mayLock && random.Next(4) == 0;
            _source.RemoveAll(version => isNull && version.IsNull);
            _source.Add(
                new ObjectRecord
                {
                    Id = $"{_clock}",
                    IsNull = isNull,
                    IsDeleteMarker = action == 2,
                    ModifiedMs = _clock,
                    Etag = action == 2 ? "" : $"data {_clock}",
                    LegalHold = mayLock && action == 3,
                }
            );
        }

        /// <summary>Writes a new object, or one that has the origin of a copy under another key or another prefix.</summary>
        public void WriteDestination()
        {
            ObjectRecord written = new() { Id = $"{++_clock}", Etag = "foreign" };
            ObjectRecord? original = _source.FindLast(static version => !version.IsDeleteMarker);
            if (original is not null && random.Next(2) == 0)
            {
                string place = random.Next(2) == 0 ? CopyPlan.GetPlace("", "other") : CopyPlan.GetPlace("a/", "key");
                written.Origin = CopyPlan.CreateOrigin(original, _rules with { Place = place });
            }

            _destination.Add(written);
        }

        public void BackUpOrRestore()
        {
            int action = random.Next(16);
            if (action < 2)
            {
                _backup = [.. _source];
            }
            else if (action == 2)
            {
                _lost.UnionWith(_source.Select(static version => version.Etag));
                _lost.ExceptWith(_backup.Select(static version => version.Etag));
                _source.Clear();
                _source.AddRange(_backup);
                _rules = _rules with { Incarnation = $"{++_clock}", IsSourceEmpty = false };
            }
            else if (action == 3)
            {
                _source.Clear();
                _rules = _rules with { IsSourceEmpty = true };
            }
        }

        public void Copy(int maxSteps, bool isConfirmed)
        {
            _rules = _rules with
            {
                IsConfirmed = isConfirmed,
                IsSourceEmpty = _rules.IsSourceEmpty && _source.Count == 0,
            };
            CopyPlan plan = CopyPlan.Create(_source, _destination, _rules);
            Assert.DoesNotContain(_source, version => plan.AbsentIds.Contains(version.GetVersionId()));
            Assert.False(plan.Additions.Count > 0 && _destination.LastOrDefault()?.Etag == "foreign");
            foreach (ObjectRecord original in plan.Additions.Take(maxSteps))
            {
                ObjectRecord copy = new(original)
                {
                    Id = $"{++_clock}",
                    IsNull = original.IsNull && _rules.ReplacesNullVersion,
                };
                copy.Origin =
                    copy.IsDeleteMarker && !_rules.HasMarkerOrigins ? null : CopyPlan.CreateOrigin(original, _rules);
                ObjectRecord? replaced = _destination.Find(version => copy.IsNull && version.IsNull);
                _destination.Add(copy);
                if (replaced is not null)
                {
                    Destroy(replaced);
                }
            }

            foreach (ObjectRecord copy in plan.Removals.Take(maxSteps - plan.Additions.Count))
            {
                Destroy(copy);
            }
        }

        public void RequireConverged(int seed, bool isConfirmed)
        {
            CopyPlan plan = CopyPlan.Create(_source, _destination, _rules);
            Assert.False(plan.HasWork, $"seed {seed} does not converge");
            Assert.False(isConfirmed && plan.Unconfirmed > 0);
            if (plan.Problem is not null)
            {
                bool mustKeepNull = _rules.KeepsRemoved && _rules.ReplacesNullVersion;
                Assert.True(plan.HasForeignVersions || plan.Unconfirmed > 0 || mustKeepNull, $"seed {seed} is stuck");
                return;
            }

            // A key serves what it serves in the source. An empty ETag stands for a key that is deleted.
            string served = _destination.LastOrDefault()?.Etag ?? "";
            if (_source.Count > 0 && served != "foreign")
            {
                Assert.Equal(_source[^1].Etag, served);
            }

            List<string> expected = [.. CopyPlan.SelectCopied(_source, _rules).Select(static v => v.Etag)];
            Assert.Equal(expected, plan.Matches.Take(expected.Count).Select(static match => match.Copy.Etag));
            if (plan.Kept == 0 && !plan.HasForeignVersions)
            {
                Assert.Equal(expected, _destination.Select(static v => v.Etag));
            }
        }

        private void Destroy(ObjectRecord copy)
        {
            Assert.False(copy.LegalHold || copy.Etag == "foreign");
            Assert.Equal(1, _destination.RemoveAll(version => version.Id == copy.Id));
            if (copy.IsDeleteMarker || _destination.Exists(other => other.Etag == copy.Etag))
            {
                return;
            }

            Assert.False(_rules.KeepsRemoved);
            Assert.DoesNotContain(_source, original => original.Etag == copy.Etag);
            Assert.True(_rules.IsConfirmed || !(_rules.IsSourceEmpty || _lost.Contains(copy.Etag)));
        }
    }
}
