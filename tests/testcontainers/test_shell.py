"""klamm reads a script as bash runs it, and refuses what it cannot read."""

import shutil
import socket
import subprocess
import sys

import pytest

SCRIPTS = [
    "(exit 3) & wait -n; echo $?; f() { :; }; unset -f f; T=(a b); T+=c; echo ${T[@]}; [ $RANDOM -ge 0 ]",
    "export A=1; export -n A; sh -c 'echo [$A]'; echo $A; ((echo a) && echo b); SECONDS=500; [ $SECONDS -ge 500 ]",
    "echo ab | sed 's/.*/x/g'; echo 'ab a' | sed 's/\\<a\\>/x/'; while echo y; do :; done | grep -q y",
    "{ (sleep 0.01; echo late) & } > f; wait; cat f; echo 'echo own' > own; chmod +x own; PATH=$PWD:$PATH own",
    "A=1; B=\"$A  2\"; echo $B \"$B\" '$B' \\$B ${A}x ${C:-no $A} \"\" end # a comment",
    "echo a\\\nb; echo $(echo one; echo two) \"`echo 3`\" \"$(echo \"in ner\")\" \"a\\\"b\\n\"",
    "false && echo a || echo b; true || echo c && echo d; ! true; echo $?",
    "if false; then echo a; elif [ x = x ]; then echo b; else echo c; fi; if false; then :; fi; echo $?",
    "for word in a 'b c' $(echo d e); do echo \"<$word>\"; done",
    "while [ ! -f made ]; do echo once; touch made; done; until true; do :; done; while true; do break; done",
    "(A=1; exit 3); echo $? \"[$A]\"; { B=2; }; echo $B",
    "A=1; sh -c 'echo [$A]'; export A; sh -c 'echo [$A]'; A=2 sh -c 'echo $A'; echo $A; unset A; echo [$A]",
    "export A=$(echo 1 2) B=x://$(echo 'y z' | cut -d' ' -f1):9; echo \"$A|$B\"",
    "sh -c 'echo $0 $# $2; for a in \"$@\"; do echo $a; done' name 'one two' three",
    "set -e; false || true; if false; then :; fi; false && true; ! true; echo alive; false; echo dead",
    "set -euo pipefail; echo a; (exit 4); echo b",
    "echo a > f; echo b >> f; cat f | grep -c . ; cat < f; cat none 2>/dev/null; echo $?",
    "echo a >&2; { echo b >&2; } 2>&1; echo c &> /dev/null; echo d 2>&1 >/dev/null; echo e 1>f2; cat f2",
    "A=x; cat <<END\n$A \"q\" \\$A\nEND\ncat <<'END' | grep A\n$A\nEND\ncat <<< $A",
    "printf '%s=%s\\n' a b c d; printf 'x\\ty'; echo -n z; echo -e '1\\n2'",
    "printf 'a b\\nAB+\\nabc\\n' > f; grep -i 'ab+' f; grep -E '^(a|x)b' f; grep -vw a f; grep -q zz f; echo $?",
    "echo 'a  b c' | awk '{print $2}'; printf 'keep\\ndrop\\n' > f; sed -i '/dr.p/d' f; cat f",
    "printf 'a\\nif x\\nb\\nfi\\nc\\nif y\\nd\\n' > f; sed -i -E '/^if (x|y)/,/^(fi|if)/d' f; cat f",
    "[ -z '' ] && [ -n a ] && [ 10 -gt 9 ] && test a != b && [ ! -d none ] && [ a ] && echo all; [ '' ]",
    "echo 'A=set; echo $1' > s.sh; sh s.sh arg; echo [$A]; . ./s.sh; echo [$A]; exec echo last; echo never",
    "false | cat; echo $?; set -o pipefail; (exit 3) | cat; echo $?; set +o pipefail; false | true",
    "set -u; echo ${NONE:-x}; (echo $NONE) 2>/dev/null || echo failed; bash -eo pipefail -c 'false | cat; echo no'",
    "touch a.conf b.conf c; for f in *.conf '*.conf' *.none; do echo \"$f\"; done",
    "timeout 0.05 sleep 60; echo $?; timeout 60 sh -c 'exit 3'",
    "sh -ec 'false; echo alive' && echo ok; echo a 2>&1>/dev/null; touch a1 a2; A='a*'; echo $A a[2-9] \"$A\"",
    "printf '#!/bin/sh -e\\nfalse\\necho on\\n' > s; chmod +x s; ./s; . ./s; bash --norc s",
    "touch a1; X=; echo 'a*'$X",
    "mkdir -p a/b; cd a/b; echo x > ../f; cd ..; cat f; (echo job > g) & wait; cat g",
    "(exit 3) & a=$!; true & wait $!; echo $?; wait $a; echo $?; trap : TERM INT",
    'set -Eeu; E=; A=a; echo "${N-}|${E-d}|${E:-d}|${E+p}|${E:+p}|${N+p}|${N:=n}$N|${#A}"; (: ${E:?}) 2>/dev/null',
    'A=a:b:c; echo ${A%:*} ${A%%:*} ${A#*:} ${A##*:} ${A#"*"} ${A/:/-} ${A//:/ } ${A//b}; A+=d; echo $A',
    "i=1; try=2; echo $((i+1)) $(( (try + $i) * 60 % 7 )) $((-7/2)) $((-7%2)) $((no)); ((i++)); ((try<1)) || echo $i",
    "for ((i=1;i<=3;i++)); do [ $i = 2 ] && continue; echo $i; done; echo {1..3} t{2..1}x {a,b}.c '{1..2}' {}",
    "seq 2; seq 2 3; seq 5 -2 0; seq 2 1; seq 9 | head -2; seq 9 | tail -n 1; seq 3 | wc -l; echo a b | wc -w",
    'f() { local a=$1 b; shift; printf "<%s>" $a $b "$@" ${2:+-c "$2"}; return 3; }; a=0 b=1; f x y "z z"; echo $?$a$b',
    'function f {\n for a; do echo $a$B; done\n}\nB=b f 1 2; echo "[$B]"; set -- p q; echo "x$@y" "$*"',
    'T=(a "b c" # x\n d); T+=(e); declare -a N=(); printf "<%s>" "${T[@]}" "${N[@]}" ${#T[@]} "${T[1]}" "${T[*]}" $T',
    "printf 'a 1  2\\n\\n b\\n' | while read -r n p; do echo \"$n|$p\"; done; IFS=: read a b c <<< x::z; echo $a,$b,$c",
    "IFS=, read -ra T <<< 'a,b c,'; echo ${#T[@]}; L=a,,b; IFS=$',\\n'; printf '<%s>' $L; echo a | read x; echo [$x]",
    "for a in '' '#x' b c; do case $a in ''|\\#*) continue;; b) echo B ;; *) echo other\n esac; done",
    "set -e; for a in 1; do [ $a = 2 ] && break; done; [[ -z $N && a = b || -1 -lt 0 ]]; echo on; f() { false; }; f",
    "echo '\"a\":1,\"a\":2' | grep -o '\"a\"' | wc -l; seq 3 | grep -e1 -e3; echo 'H:  t' | grep -qE 'H:[[:space:]]+t'",
    "printf 'a=a\\n\\nb' > f; sed -i 's/a/&\\//' f; sed -E -e 's|(a)|\\10|g' -e 's/^/ /' f",
    "echo b,a | tr , '\\n' | sort; echo 'a b' | tr -d ' '; echo a:b | awk -F: '{print $2}'; echo a | cut -d: -f2",
    "printf 'A B\\na b\\nc d\\n' > t; awk 'NR>1{print $2, $1}' t; awk 'NR == 2' t; awk ' NR != 2 { print $0; }' < t",
    "echo 'a  b' | awk '{print}'",
    "dirname /a/b/ a / /a a//b ''; cd \"$(dirname \"$0\")\"",
    "printf '%-3s|%02d%%\\n' a 5; echo -n -e '\\033[0m'; date +%Y | wc -c; exit -1",
    "while true; do echo y; done | head -n 2; echo 'echo $1' | bash -s -- a; echo a | { cat; cat; }",
    "if false; then echo ${A:1:2} ${!A} $$ ~ {a..c} $((1<<2)) <(a) 4>f; declare -A M=([a]=b); [[ a =~ ^(a|b)$ ]]\n"
    "select a in b; do :; done; case a in a) :;& esac; fi; echo reached; exit\n'",
]  # fmt: skip


@pytest.fixture(scope="module")
def container(shared):
    return shared.run(command="sleep infinity")


@pytest.mark.skipif(
    shutil.which("bash") is None or not shutil.which("/proc/self/exe"), reason="bash on Linux is the judge"
)
@pytest.mark.parametrize("number", range(len(SCRIPTS)))
def test_a_script_has_the_same_result_as_in_bash(container, tmp_path, number):
    real = subprocess.run(["bash", "-c", SCRIPTS[number]], cwd=tmp_path, capture_output=True, check=False)
    status, (out, err) = container.exec_run(["bash", "-c", SCRIPTS[number]], workdir=f"/{number}", demux=True)
    assert (status, out or b"", err or b"") == (real.returncode, real.stdout, real.stderr)


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("keytool -list || sleep 1", "cannot run `keytool`"),
        ("keytool -list && true", "cannot run `keytool`"),
        ("curl -T file localhost:1", "-T not recognized"),
        ("curl -H nonsense localhost:1", "`curl` only as in"),
        ("echo a | awk 'END {print NR}'", "`awk` only as in"),
        ("/usr/bin/python3 -c 1", "cannot run `/usr/bin/python3`"),
        ("echo '#!/usr/bin/env python3' > /p; /p", "not a shell script"),
        ("echo '/again' > /again; /again", "calls itself endlessly"),
        ("echo '. /self' > /self; . /self", "calls itself endlessly"),
        ("select a in b; do :; done", "do not support `select`"),
        ("f() { f; }; f", "calls itself endlessly"),
        ("echo $((1 << 1))", "only integers"),
        (":\necho ${A:1}", "line 2"),
        ("declare -A M", "`declare -A`"),
        ("keytool | wc -l", "cannot run `keytool`"),
        ("sleep 999 | keytool", "cannot run `keytool`"),
        ("seq 999999999", "at most"),
        ("trap : EXIT", "`trap` only as in"),
        ("echo a >&3", "other file descriptors"),
        ("echo 'open", "a closing ' is missing"),
        ("while true; do :", "`done` is missing"),
        ("(" * 5000, "nested so deeply"),
        ("sed -i 1p /etc/kafka/server.properties", "`sed` only as in"),
        ("sed -i /a/d /opt/kafka/config/server.properties", "lack the image's file"),
        ("echo {a..c}", "lists in braces"),
        ("cat ~/a", "home directories"),
        ("echo > ~/a", "home directories"),
        ("echo a 3>/f", "other file descriptors"),
        ("[[ abc == a* ]]", "only as in"),
        ("grep -P a", "-P not recognized"),
    ],
)
def test_anything_else_is_refused_by_name(container, script, reason):
    status, output = container.exec_run(["sh", "-c", script])
    assert (status, reason in output.decode()) == (127, True), output


def test_a_script_may_ignore_a_refusal(container):
    result = container.exec_run(["sh", "-ec", "keytool -list || true; jq . | cat && exit || echo $?; echo alive"])
    assert (result.exit_code, result.output) == (0, b"127\nalive\n")
    assert b"cannot run `jq`" in container.logs()


def test_a_missing_file_does_not_stop_a_setup_script(shared):
    setup = shared.run(command=["sh", "-c", "awk NR==1 /missing; curl -d @/missing localhost:1"])
    assert setup.wait(timeout=60)["StatusCode"] == 26


def test_a_script_cannot_reach_the_files_of_this_machine(container, tmp_path):
    (tmp_path / "secret").write_text("secret")
    up = "/.." * 20
    script = f"cat {up}{tmp_path}/secret /{tmp_path}/secret; echo new > {up}{tmp_path}/secret; cat {tmp_path}/secret"
    assert container.exec_run(["sh", "-c", script], demux=True).output[0] == b"new\n"
    assert b"docker.sock" not in container.exec_run(["sh", "-c", "echo *"], workdir="../..").output
    assert (tmp_path / "secret").read_text() == "secret"


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells whether a client has read")
def test_output_waits_until_a_slow_client_has_read_the_head(shared, container):
    exec_id = shared.docker.api.exec_create(container.id, "echo late")["Id"]
    with socket.socket(socket.AF_UNIX) as client:
        client.settimeout(30)
        client.connect(shared.address.removeprefix("unix://"))
        head = f"POST /exec/{exec_id}/start HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n"
        client.sendall(head.encode() + b"{}")
        client.recv(1, socket.MSG_PEEK)
        assert container.exec_run("sleep 0.1").exit_code == 0  # a later command ends first
        assert client.recv(4096).endswith(b"\r\n\r\n")
        assert client.recv(4096).endswith(b"late\n")
