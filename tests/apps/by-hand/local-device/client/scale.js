// The scale is plugged into the visitor's computer.
fetch('http://127.0.0.1:7070/weight');
